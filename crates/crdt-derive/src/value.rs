//! `#[derive(Value)]`.

use std::collections::BTreeMap;

use proc_macro2::{Ident, TokenStream};
use quote::{ToTokens as _, format_ident, quote};
use syn::punctuated::Punctuated;
use syn::{Attribute, Data, DeriveInput, Error, Fields, Member, Meta, Result, Token, parse_quote};

use crate::input::{Field, Input, unraw};

/// A variant of an enum, or the whole of a struct.
struct Case<'a> {
    path: TokenStream,
    name: String,
    /// The fields in the order of their declaration.
    input: Input<'a>,
    /// The positions of the fields in the order of comparison.
    order: Vec<usize>,
}

pub(crate) fn derive(syntax: &DeriveInput) -> Result<TokenStream> {
    let input = Input::new(syntax, &Fields::Unit, true)?;
    let mut mirror = syntax.clone();
    let mut cases = Vec::new();
    match &mut mirror.data {
        Data::Struct(data) => cases.push(case(syntax, None, &mut data.fields)?),
        Data::Enum(data) if !data.variants.is_empty() => {
            let mut sorted = BTreeMap::new();
            for (index, variant) in data.variants.iter_mut().enumerate() {
                variant.discriminant = None;
                let key = (sort_key(&mut variant.attrs, Some(&variant.ident))?, index);
                let case = case(syntax, Some(&variant.ident), &mut variant.fields)?;
                sorted.insert(key, case);
            }
            cases.extend(sorted.into_values());
        }
        _ => {
            let message = "`Value` can only be derived for a struct, or an enum with a variant";
            return Err(Error::new(syntax.ident.span(), message));
        }
    }
    let standard = standard(&input, &cases);
    let stored = stored(&input, mirror)?;
    let sample = sample(&input, &cases)?;
    Ok(quote!(#standard #stored #sample))
}

/// Reads `fields`, and prepares them for the mirror type.
fn case<'a>(
    syntax: &'a DeriveInput,
    variant: Option<&Ident>,
    fields: &mut Fields,
) -> Result<Case<'a>> {
    let input = Input::new(syntax, fields, true)?;
    let mut sorted = BTreeMap::new();
    for (field, read) in fields.iter_mut().zip(&input.fields) {
        field.ty = read.ty.clone();
        let key = sort_key(&mut field.attrs, field.ident.as_ref())?;
        sorted.insert((key, read.position), read.position);
    }
    Ok(Case {
        path: variant.map_or(quote!(Self), |name| quote!(Self::#name)),
        name: unraw(variant.unwrap_or(&syntax.ident)),
        order: sorted.into_values().collect(),
        input,
    })
}

/// Returns the options of the attributes called `name`.
fn options(attributes: &[Attribute], name: &str) -> Result<Vec<Meta>> {
    let mut options = Vec::new();
    for attribute in attributes.iter().filter(|it| it.path().is_ident(name)) {
        options.extend(attribute.parse_args_with(Punctuated::<_, Token![,]>::parse_terminated)?);
    }
    Ok(options)
}

fn find<'a>(options: &'a [Meta], name: &str) -> Option<&'a Meta> {
    options.iter().find(|option| option.path().is_ident(name))
}

/// Returns the key that orders a variant or field, and keeps only its serde attributes.
///
/// The key starts with the stored name without case and punctuation, which `rename_all` preserves.
fn sort_key(attributes: &mut Vec<Attribute>, ident: Option<&Ident>) -> Result<[String; 2]> {
    let serde = options(attributes, "serde")?;
    let own = options(attributes, "crdt")?;
    if let Some(option) = find(&serde, "alias").or(find(&own, "rename")) {
        let message = "keep the stored name of a variant or field with `#[serde(rename = \"..\")]`";
        return Err(Error::new_spanned(option, message));
    }
    if let Some(option) = find(&own, "added") {
        let message =
            "older programs cannot keep a new part of a `Value`; use `OneOf` or `Cbor<T>`";
        return Err(Error::new_spanned(option, message));
    }
    attributes.retain(|it| it.path().is_ident("serde"));
    let name = match find(&serde, "rename") {
        Some(Meta::NameValue(it)) => {
            syn::parse2::<syn::LitStr>(it.value.to_token_stream())?.value()
        }
        _ => ident.map(unraw).unwrap_or_default(),
    };
    Ok([name.replace(['_', '-'], "").to_ascii_lowercase(), name])
}

/// Returns the part of an `impl` header after `for`, in which each type parameter has `bound`.
fn bounded(input: &Input<'_>, bound: &TokenStream) -> TokenStream {
    let Input {
        this, predicates, ..
    } = input;
    let parameters = input.syntax.generics.type_params().map(|it| &it.ident);
    quote!(#this where #predicates #(#parameters: #bound,)*)
}

/// Implements the traits of the standard library.
fn standard(input: &Input<'_>, cases: &[Case<'_>]) -> TokenStream {
    let Input {
        krate, generics, ..
    } = input;
    let cases = cases.iter().enumerate().map(|(rank, case)| {
        let Case { path, name, .. } = case;
        let fields = &case.input.fields;
        let describe = |&position: &usize| {
            let Field { member, ty, .. } = &fields[position];
            let [a, b] = ["a", "b"].map(|side| format_ident!("__{side}{position}"));
            quote!(#member #a #b #ty,)
        };
        let compared = case.order.iter().map(describe);
        let is_named = fields
            .iter()
            .any(|it| matches!(it.member, Member::Named(_)));
        let builder = format_ident!("debug_{}", if is_named { "struct" } else { "tuple" });
        let shown = fields.iter().map(|field| {
            let name = &field.name;
            let a = format_ident!("__a{}", field.position);
            let label = is_named.then(|| quote!(#name,));
            quote!(.field(#label #a))
        });
        quote!(#rank [#path] [#(#compared)*] [#builder(#name) #(#shown)*])
    });
    let clone = bounded(input, &quote!(::core::clone::Clone));
    let this = bounded(input, &quote!(#krate::derived::ValueField));
    quote!(#krate::__impl_value!([#generics] [#clone] [#this] #(#cases)*);)
}

/// Implements `Shape` and serde's traits. Serde derives the readable form on `mirror`.
fn stored(input: &Input<'_>, mut mirror: DeriveInput) -> Result<TokenStream> {
    let Input {
        krate, generics, ..
    } = input;
    let name = &input.stored_name;
    let given = options(&mirror.attrs, "serde")?;
    let has = |option| find(&given, option).is_some();
    let fields: Vec<_> = match &mirror.data {
        Data::Struct(data) => data.fields.iter().collect(),
        Data::Enum(data) => data.variants.iter().flat_map(|it| &it.fields).collect(),
        Data::Union(_) => Vec::new(),
    };
    // Serde takes flattened fields, and the tag of a struct, for unknown fields.
    let mut is_open = has("tag") && matches!(mirror.data, Data::Struct(_));
    for field in fields {
        is_open |= find(&options(&field.attrs, "serde")?, "flatten").is_some();
    }
    let deny = (!is_open && !has("deny_unknown_fields")).then(|| quote!(deny_unknown_fields,));
    let rename = (!has("rename")).then(|| quote!(rename = #name,));
    let parameters = mirror.generics.type_params().map(|it| &it.ident);
    let bound = quote!(#(#parameters: #krate::derived::value::Stored,)*).to_string();
    let remote = std::mem::replace(&mut mirror.ident, format_ident!("__Mirror")).to_string();
    let serde = quote!(#krate::derived::value::serde).to_string();
    let all = quote!(crate = #serde, remote = #remote, bound = #bound, #deny #rename #(#given),*);
    mirror.attrs = vec![parse_quote!(#[serde(#all)])];
    mirror.vis = syn::Visibility::Inherited;
    let (_, arguments, clause) = mirror.generics.split_for_impl();
    let this = bounded(input, &quote!(#krate::derived::value::Stored));
    let mirror = quote!(__Mirror #arguments, [#clause] #mirror);
    Ok(quote!(#krate::__impl_stored_value!([#generics] [#this] #name #mirror);))
}

/// Implements `Sample`, except for a recursive type, whose samples could grow without end.
fn sample(input: &Input<'_>, cases: &[Case<'_>]) -> Result<TokenStream> {
    let krate = &input.krate;
    let mut types = Vec::new();
    for case in cases {
        let plain = case.input.parts().stores;
        let is_plain = |ty| plain.iter().any(|plain| std::ptr::eq(*plain, ty));
        if !case.input.fields.iter().all(|field| is_plain(&field.ty)) {
            return Ok(TokenStream::new());
        }
        types.extend(plain);
    }
    let bounds = quote!(#(for<'__a> #types: #krate::laws::Sample,)*);
    let sample = crate::sample::derive(input.syntax, &bounds)?;
    Ok(quote!(#krate::__impl_sample!(#sample);))
}
