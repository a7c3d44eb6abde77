//! `#[derive(Crdt)]`.

use proc_macro2::{Literal, TokenStream};
use quote::{format_ident, quote};
use syn::{Data, DeriveInput, Error, Fields, Result};

use crate::input::{Input, Parts, unraw};

/// Methods that every `Edit` has. A call would not reach a field's method of the same name.
const RESERVED: [&str; 3] = ["parts", "into", "try_into"];

pub(crate) fn derive(syntax: &DeriveInput) -> Result<TokenStream> {
    let mut input = Input::new(syntax, named_fields(syntax)?, true)?;
    (input.fields).sort_by(|a, b| a.stored_name.cmp(&b.stored_name));
    // The implementations accompany these errors, so that uses of the struct cause no more errors.
    let errors = check_names(&input).err().map(Error::into_compile_error);
    let Input {
        krate,
        this,
        generics,
        predicates,
        stored_name,
        ..
    } = &input;
    let Parts { stores, keys } = input.parts();
    let store_bounds = input.bounds(&stores, &quote!(#krate::Crdt));
    let key_bounds = input.bounds(&keys, &quote!(#krate::derived::Key));
    let bounds = quote!(#predicates #store_bounds #key_bounds);

    let header = quote!([#generics] #this, [#bounds]);
    let parts = quote!([#(#stores,)*] [#(#keys,)*]);
    let fields = input.fields.iter().enumerate().map(|(index, field)| {
        let index = Literal::usize_unsuffixed(index);
        let (stored_name, member, ty) = (&field.stored_name, &field.member, &field.ty);
        quote!(#index #stored_name #member: #ty,)
    });
    let fields = quote!([#(#fields)*]);
    let parameters = syntax.generics.type_params().map(|p| &p.ident);
    let name = unraw(&syntax.ident);
    let (field_list, edit_trait) = (field_list(&input, &bounds), edit_trait(&input));
    Ok(quote! {
        #errors
        #field_list
        #edit_trait
        #krate::__impl_store!(#header #name);
        #krate::__impl_generate!(#header #parts #fields);
        #krate::__impl_serde!(#header #parts #fields #stored_name);
        #krate::__impl_shape!(#header #parts [#(#parameters)*] #stored_name);
    })
}

fn named_fields(syntax: &DeriveInput) -> Result<&Fields> {
    let message = match &syntax.data {
        Data::Struct(data) if matches!(data.fields, Fields::Named(_)) => return Ok(&data.fields),
        Data::Struct(_) => {
            "`Crdt` can only be derived for a struct with named fields, because fields are stored \
             by name; give each field a name"
        }
        Data::Enum(_) | Data::Union(_) => {
            "`Crdt` can only be derived for a struct with named fields; to replicate this type, \
             store it in a field of type `Register<T>` or `MvCell<T>`"
        }
    };
    Err(Error::new(syntax.ident.span(), message))
}

/// Checks the names of the fields, which must be sorted by stored name.
fn check_names(input: &Input<'_>) -> Result<()> {
    if let Some(field) = input.fields.iter().find(|f| RESERVED.contains(&&*f.name)) {
        let name = &field.name;
        let message = format!(
            "`Edit` already has a method `{name}`, so this field could not be edited; rename the \
             field, and add `#[crdt(rename = \"{name}\")]` if it must be stored under this name"
        );
        return Err(Error::new_spanned(&field.member, message));
    }
    let mut pairs = input.fields.windows(2);
    match pairs.find(|pair| pair[0].stored_name == pair[1].stored_name) {
        Some([first, second]) => {
            let message = format!(
                "the fields `{}` and `{}` are both stored as \"{}\"; give each its own stored name",
                first.name, second.name, first.stored_name
            );
            Err(Error::new_spanned(&second.member, message))
        }
        _ => Ok(()),
    }
}

/// Implements `crdt::derived::Struct`.
fn field_list(input: &Input<'_>, bounds: &TokenStream) -> TokenStream {
    let (krate, this, generics) = (&input.krate, &input.this, &input.generics);
    let (fields, members) = (&input.fields, input.fields.iter().map(|f| &f.member));
    let empties: Vec<_> = (fields.iter())
        .map(|field| format_ident!("__empty_{}", field.position))
        .collect();
    let types = fields.iter().map(|field| &field.ty);
    let described = fields.iter().map(|field| input.describe(field));
    quote! {
        #[automatically_derived]
        impl<#generics> #krate::derived::Struct for #this where #bounds {
            #[inline]
            fn fields(
                __visitor: &mut impl #krate::derived::StructVisitor<Self>,
            ) -> impl ::core::ops::FnOnce() -> Self {
                #(let #empties = __visitor.field::<#types>(#described);)*
                move || Self { #(#members: #empties(),)* }
            }
        }
    }
}

/// Declares and implements the trait `<Name>Edit`.
fn edit_trait(input: &Input<'_>) -> TokenStream {
    let (krate, this, generics) = (&input.krate, &input.this, &input.generics);
    let (predicates, visibility) = (&input.predicates, &input.syntax.vis);
    let name = unraw(&input.syntax.ident);
    let edit = format_ident!("{name}Edit");
    let arguments = input.syntax.generics.split_for_impl().1;
    let summary = format!("Methods for changing the fields of `{name}` through an `Edit`.");
    let members: Vec<_> = input.fields.iter().map(|field| &field.member).collect();
    let types: Vec<_> = input.fields.iter().map(|field| &field.ty).collect();
    let docs = (input.fields.iter())
        .map(|field| format!("Returns an `Edit` for changing the field `{}`.", field.name));
    quote! {
        #[doc = #summary]
        #[allow(
            dead_code,
            non_snake_case,
            private_interfaces,
            clippy::new_ret_no_self,
            clippy::type_complexity,
            clippy::wrong_self_convention,
            reason = "the methods mirror the fields"
        )]
        #visibility trait #edit<#generics> where #predicates {
            #(
                #[doc = #docs]
                fn #members(&mut self) -> #krate::Edit<'_, #types>;
            )*
        }

        #[automatically_derived]
        impl<#generics> #edit #arguments for #krate::Edit<'_, #this> where #predicates {
            #(
                #[inline]
                fn #members(&mut self) -> #krate::Edit<'_, #types> {
                    #krate::derived::project(self, |this| &mut this.#members)
                }
            )*
        }
    }
}
