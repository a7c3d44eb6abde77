//! Generated changes for the law kit.

use alloc::format;
use alloc::string::String;
use serde_json::Value;

use super::OrJson;
use crate::causal::Edit;
use crate::traits::{Choices, Generate, Sample as _};

impl Generate for OrJson {
    fn generate(edit: &mut Edit<'_, Self>, choices: &mut Choices) {
        let (pointer, held) = place(edit.to_value(), choices);
        let value = sample(choices, 2);
        let text = <&str>::sample(choices);
        // A rejected edit changes nothing, which is a valid generated change.
        let _ = match (choices.pick(8), &held) {
            (0, _) => edit.remove(&pointer),
            (1, _) => edit.set_text(&pointer, text),
            (2 | 3, Value::Array(items)) => {
                edit.insert(&pointer, choices.pick(items.len() + 1), &value)
            }
            (4 | 5, Value::Array(items)) => {
                let [from, to] = [(); 2].map(|()| choices.pick(items.len()));
                edit.move_item(&pointer, from, to)
            }
            (2..=5, _) if edit.text(&pointer).is_some() => {
                let start = choices.pick(2);
                edit.splice(&pointer, start..start + choices.pick(2), text)
            }
            _ => edit.set(&pointer, &value),
        };
    }
}

/// Chooses a pointer into `held`, and returns it with its value.
pub(super) fn place(mut held: Value, choices: &mut Choices) -> (String, Value) {
    let mut pointer = String::new();
    while choices.pick(4) > 0 {
        let token = match &held {
            Value::Array(items) if !items.is_empty() => format!("/{}", choices.pick(items.len())),
            Value::Object(_) => ["/a", "/b"][choices.pick(2)].into(),
            _ => break,
        };
        held = held.pointer(&token).cloned().unwrap_or_default();
        pointer += &token;
    }
    (pointer, held)
}

pub(super) fn sample(choices: &mut Choices, levels: usize) -> Value {
    let count = choices.pick(3);
    match choices.pick(if levels == 0 { 4 } else { 10 }) {
        0 => Option::<bool>::sample(choices).into(),
        1 => i64::sample(choices).into(),
        2 => 0.5.into(),
        3 => <&str>::sample(choices).into(),
        4..=6 => (0..count).map(|_| sample(choices, levels - 1)).collect(),
        _ => {
            let keys = ["a", "b"].into_iter().take(count);
            keys.map(|key| (key, sample(choices, levels - 1))).collect()
        }
    }
}
