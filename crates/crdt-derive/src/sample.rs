//! `#[derive(Sample)]`.

use proc_macro2::TokenStream;
use quote::{quote, quote_spanned};
use syn::spanned::Spanned as _;
use syn::{Data, DeriveInput, Error, Fields, Result};

use crate::input::Input;

/// Implements `Sample` under the additional predicates `bounds`.
pub(crate) fn derive(syntax: &DeriveInput, bounds: &TokenStream) -> Result<TokenStream> {
    let input = Input::new(syntax, &Fields::Unit, true)?;
    let (krate, this, generics) = (&input.krate, &input.this, &input.generics);
    let construct = |path: TokenStream, fields: &Fields| {
        let (members, choices) = (fields.members(), quote!(_choices));
        let values = fields
            .iter()
            .map(|field| quote_spanned!(field.ty.span()=> #krate::laws::Sample::sample(#choices)));
        quote!(#path { #(#members: #values,)* })
    };
    let body = match &syntax.data {
        Data::Struct(data) => construct(quote!(Self), &data.fields),
        Data::Enum(data) if !data.variants.is_empty() => {
            let count = data.variants.len();
            let arms = data.variants.iter().enumerate().map(|(index, variant)| {
                let name = &variant.ident;
                let value = construct(quote!(Self::#name), &variant.fields);
                quote!(#index => #value,)
            });
            quote!(match _choices.pick(#count) { #(#arms)* _ => ::core::unreachable!() })
        }
        _ => {
            let message = "`Sample` can only be derived for a struct, or an enum with a variant";
            return Err(Error::new(syntax.ident.span(), message));
        }
    };
    let predicates = &input.predicates;
    let parameters = syntax.generics.type_params().map(|it| &it.ident);
    Ok(quote! {
        #[automatically_derived]
        impl<#generics> #krate::laws::Sample for #this
        where
            #predicates
            #bounds
            #(#parameters: #krate::laws::Sample,)*
        {
            fn sample(_choices: &mut #krate::laws::Choices) -> Self {
                #body
            }
        }
    })
}
