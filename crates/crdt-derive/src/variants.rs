//! `#[derive(Crdt)]` for an enum.
//!
//! The fields of all variants become the fields of one hidden struct, which holds one value of the
//! enum for each variant. `crdt::OneOf` adds the register that selects a variant.

use heck::ToSnakeCase as _;
use proc_macro2::{Ident, TokenStream};
use quote::{ToTokens as _, format_ident, quote};
use syn::{DataEnum, DeriveInput, Error, Fields, Result, Variant};

use crate::causal::{Method, RESERVED, edit_trait, implementations};
use crate::input::{Field, Input, stored_name_of, unraw};

pub(crate) fn derive(syntax: &DeriveInput, data: &DataEnum) -> Result<TokenStream> {
    if data.variants.is_empty() {
        return Err(Error::new(
            syntax.ident.span(),
            "`Crdt` needs an enum with a variant",
        ));
    }
    let mut input = Input::new(syntax, &Fields::Unit, true)?;
    let mut stored_names = Vec::new();
    let mut methods = Vec::new();
    let mut values = Vec::new();
    for (index, variant) in data.variants.iter().enumerate() {
        let stored_name = stored_name_of(variant)?;
        if stored_names.contains(&stored_name) {
            let message = format!("two variants are stored as \"{stored_name}\"");
            return Err(Error::new(variant.ident.span(), message));
        }
        let fields = fields_of(&input, index, variant, &stored_name)?;
        methods.push(switch(&input, index, variant));
        methods.extend(fields.iter().map(|it| accessor(&input, index, variant, it)));
        let name = &syntax.ident;
        let variant = &variant.ident;
        let empty = fields.iter().map(Field::initializer);
        values.push(quote!(#name::#variant { #(#empty,)* }));
        input.fields.extend(fields);
        stored_names.push(stored_name);
    }
    let arguments = syntax.generics.split_for_impl().1;
    let of_enum = std::mem::replace(&mut input.this, quote!(__Fields #arguments));
    let unknown = Field::unknown(&input);
    let empty = unknown.empty();
    input.fields.push(unknown);
    let implementations = implementations(&mut input, &quote!(Self([#(#values),*], #empty())));
    let Input {
        krate,
        this,
        generics,
        predicates,
        ..
    } = &input;
    let visibility = &syntax.vis;
    let bounds = input.crdt_bounds();
    let edit_trait = edit_trait(&input, &quote!(#krate::OneOf<#of_enum>), &bounds, &methods);
    let names = data.variants.iter().map(|it| unraw(&it.ident));
    let count = values.len();
    Ok(quote! {
        #edit_trait
        const _: () = {
            #[doc(hidden)]
            #visibility struct __Fields<#generics>([#of_enum; #count], #krate::Unknown) where #predicates;
            #implementations

            #[automatically_derived]
            impl<#generics> #krate::derived::Enum for #of_enum where #bounds {
                type Fields = #this;
                const NAMES: &'static [&'static str] = &[#(#names),*];
                const STORED_NAMES: &'static [&'static str] = &[#(#stored_names),*];

                fn variant(fields: &#this, index: usize) -> &Self {
                    &fields.0[index]
                }

                fn events_of(fields: &#this, variant: &str) -> #krate::causal::CausalContext {
                    #krate::derived::store::events_of(fields, variant)
                }

                fn fmt_variant(
                    fields: &#this,
                    variant: &str,
                    f: &mut ::core::fmt::Formatter<'_>,
                ) -> ::core::fmt::Result {
                    #krate::derived::store::fmt_variant(fields, variant, f)
                }
            }
        };
    })
}

/// Returns the fields of a variant as fields of the hidden struct, after those that `input` has.
fn fields_of(
    input: &Input<'_>,
    index: usize,
    variant: &Variant,
    stored_name: &str,
) -> Result<Vec<Field>> {
    let is_unnamed = matches!(variant.fields, Fields::Unnamed(_));
    if is_unnamed && variant.fields.len() > 1 {
        let message = "fields are stored by name, so a variant with several fields must name them";
        return Err(Error::new_spanned(&variant.fields, message));
    }
    let mut fields = Input::new(input.syntax, &variant.fields, true)?.fields;
    for field in &mut fields {
        field.variant = Some((index, variant.ident.clone()));
        field.position += input.fields.len();
        // A field is added if it or its variant is.
        let name = format!("{stored_name}.{}", field.stored_name);
        let prefix = if name.contains(':') { ":" } else { "" };
        field.stored_name = format!("{prefix}{}", name.replace(':', ""));
        if is_unnamed {
            field.name.clear();
        }
    }
    Ok(fields)
}

/// Returns the method that switches to a variant.
fn switch(input: &Input<'_>, index: usize, variant: &Variant) -> Method {
    let krate = &input.krate;
    let variant = unraw(&variant.ident);
    Method {
        name: format_ident!("set_{}", variant.to_snake_case()).into_token_stream(),
        doc: format!("Switches to the variant `{variant}`, unless it is the current one."),
        result: TokenStream::new(),
        body: quote!(#krate::derived::select(self, #index);),
    }
}

/// Returns the method that edits a field of a variant.
fn accessor(input: &Input<'_>, index: usize, variant: &Variant, field: &Field) -> Method {
    let krate = &input.krate;
    let variant = unraw(&variant.ident);
    let ty = &field.ty;
    let mut name = variant.to_snake_case();
    if !field.name.is_empty() {
        name = format!("{name}_{}", field.name);
    }
    // `get` and `clear` are methods of `OneOf`, and `gen` is a keyword since Rust 2024.
    let is_taken = RESERVED.contains(&&*name) || ["get", "clear", "gen"].contains(&&*name);
    if is_taken || syn::parse_str::<Ident>(&name).is_err() {
        name.push('_');
    }
    let borrow = input.accessor(field, &quote!(&mut));
    Method {
        name: format_ident!("{name}").into_token_stream(),
        doc: format!("Returns an `Edit` for a field of `{variant}`, or `None` in another variant."),
        result: quote!(-> ::core::option::Option<#krate::Edit<'_, #ty>>),
        body: quote!(#krate::derived::project_variant(self, #index, #borrow)),
    }
}
