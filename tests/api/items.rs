//! Queries of a crate's JSON documentation, which includes its hidden items.

use serde_json::Value;

fn is_hidden(item: &Value) -> bool {
    item["attrs"].to_string().contains("doc(hidden)")
}

/// Returns the items that a module or a trait contains.
fn members<'a>(docs: &'a Value, owner: &'a Value) -> impl Iterator<Item = &'a Value> {
    let ids = owner["items"].as_array().expect("a module or a trait");
    ids.iter()
        .filter_map(|id| docs["index"].get(id.to_string()))
}

fn root_items(docs: &Value) -> impl Iterator<Item = &Value> {
    let root = &docs["index"][docs["root"].to_string()];
    members(docs, &root["inner"]["module"])
}

/// Returns the names that the crate's front page shows, other than those of modules.
pub(crate) fn documented_root_names(docs: &Value) -> Vec<&str> {
    let shown = root_items(docs).filter(|item| !is_hidden(item));
    let targets = shown.map(|item| item["inner"].get("use").unwrap_or(item));
    let named = targets.filter(|item| docs["paths"][item["id"].to_string()]["kind"] != "module");
    named.filter_map(|item| item["name"].as_str()).collect()
}

/// Removes the hidden items that are internal. A hidden re-export is public API, and so is a hidden
/// module at the root, unless only macros use it.
pub(crate) fn remove_internal(docs: &mut Value) {
    let is_api = |item: &&Value| {
        item["inner"]["module"].is_object() && item["name"] != "derived" && item["name"] != "web"
    };
    let modules = root_items(docs).filter(is_api);
    let modules: Vec<Value> = modules.map(|item| item["id"].clone()).collect();
    let index = docs["index"].as_object_mut().expect("an index");
    index.retain(|_, item| {
        let re_export = &item["inner"]["use"];
        let is_re_export = re_export.is_object() && re_export["name"] != "derived";
        !is_hidden(item) || is_re_export || modules.contains(&item["id"])
    });
}

/// Returns one line for each trait in `listing`, with the members that an implementation must
/// define. A further required member changes that line.
pub(crate) fn trait_requirements(docs: &Value, listing: &str) -> Vec<String> {
    let is_required = |member: &&Value| {
        let inner = &member["inner"];
        inner["function"]["has_body"] == false
            || inner["assoc_const"].get("value") == Some(&Value::Null)
            || inner["assoc_type"].get("type") == Some(&Value::Null)
    };
    let listed: Vec<&str> = listing
        .lines()
        .filter(|line| line.starts_with("pub trait "))
        .filter_map(|line| super::item_path(line)?.rsplit("::").next())
        .collect();
    let items = docs["index"].as_object().expect("an index").values();
    let lines = items.filter_map(|item| {
        let name = item["name"].as_str().filter(|name| listed.contains(name))?;
        let required = members(docs, item["inner"].get("trait")?).filter(is_required);
        let mut names: Vec<_> = required.filter_map(|it| it["name"].as_str()).collect();
        names.sort_unstable();
        Some(format!("trait {name} requires [{}]\n", names.join(", ")))
    });
    let mut lines: Vec<_> = lines.collect();
    lines.sort_unstable();
    lines
}
