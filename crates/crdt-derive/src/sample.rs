//! `#[derive(Sample)]`.

use proc_macro2::TokenStream;
use quote::{ToTokens as _, format_ident, quote, quote_spanned};
use syn::spanned::Spanned as _;
use syn::{Data, DeriveInput, Error, Fields, Path, Result};

use crate::input::Input;

/// A struct, or one variant of an enum.
struct Case<'a> {
    /// The path in the generated code, and as a user writes it.
    path: TokenStream,
    name: String,
    fields: &'a Fields,
}

/// Implements `Sample` under the additional predicates `bounds`.
pub(crate) fn derive(syntax: &DeriveInput, bounds: &TokenStream) -> Result<TokenStream> {
    let input = Input::new(syntax, &Fields::Unit, true)?;
    let (krate, this, generics) = (&input.krate, &input.this, &input.generics);
    let cases = cases(syntax)?;
    let values = cases.iter().map(|case| case.sample(krate));
    let body = if matches!(syntax.data, Data::Struct(_)) {
        quote!(#(#values)*)
    } else {
        let count = cases.len();
        let indices = 0..count;
        let flat = (0..count).filter(|index| !cases[*index].has_box());
        quote!(match _choices.pick_variant(#count, &[#(#flat),*]) {
            #(#indices => #values,)*
            _ => ::core::unreachable!(),
        })
    };
    let arms = cases.iter().map(|case| case.literal(krate));
    // The fields of a packed struct cannot be borrowed.
    let literal = (!is_packed(syntax)).then(|| {
        quote! {
            fn literal(value: &Self) -> #krate::derived::Literal {
                match value { #(#arms)* }
            }
        }
    });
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

            #literal
        }
    })
}

fn cases(syntax: &DeriveInput) -> Result<Vec<Case<'_>>> {
    let name = &syntax.ident;
    match &syntax.data {
        Data::Struct(data) => Ok(vec![Case {
            path: quote!(Self),
            name: name.to_string(),
            fields: &data.fields,
        }]),
        Data::Enum(data) if !data.variants.is_empty() => {
            let cases = data.variants.iter().map(|variant| {
                let ident = &variant.ident;
                Case {
                    path: quote!(Self::#ident),
                    name: format!("{name}::{ident}"),
                    fields: &variant.fields,
                }
            });
            Ok(cases.collect())
        }
        _ => {
            let message = "`Sample` can only be derived for a struct, or an enum with a variant";
            Err(Error::new(name.span(), message))
        }
    }
}

fn is_packed(syntax: &DeriveInput) -> bool {
    let mut layouts = syntax.attrs.iter().filter(|it| it.path().is_ident("repr"));
    layouts.any(|it| it.to_token_stream().to_string().contains("packed"))
}

impl Case<'_> {
    fn has_box(&self) -> bool {
        let types = self.fields.to_token_stream().to_string();
        let mut words = types.split(|c: char| !c.is_alphanumeric());
        words.any(|word| ["Box", "Rc", "Arc"].contains(&word))
    }

    fn sample(&self, krate: &Path) -> TokenStream {
        let path = &self.path;
        let members = self.fields.members();
        let choices = quote!(_choices);
        let values = self.fields.iter().map(|field| {
            let ty = &field.ty;
            quote_spanned!(ty.span()=> <#ty as #krate::laws::Sample>::sample(#choices))
        });
        quote!(#path { #(#members: #values,)* })
    }

    /// Returns the arm of `Sample::literal`.
    fn literal(&self, krate: &Path) -> TokenStream {
        let path = &self.path;
        let brackets = match self.fields {
            Fields::Named(_) if self.fields.is_empty() => " {}",
            Fields::Unnamed(_) if self.fields.is_empty() => "()",
            _ => "",
        };
        let name = format!("{}{brackets}", self.name);
        let members = self.fields.members();
        let bindings = (0..self.fields.len()).map(|index| format_ident!("__field_{index}"));
        let parts = self.fields.iter().zip(bindings.clone());
        let parts = parts.map(|(field, binding)| {
            let label = field.ident.to_token_stream().to_string();
            let ty = &field.ty;
            quote_spanned!(ty.span()=> (#label, <#ty as #krate::laws::Sample>::literal(#binding)))
        });
        quote!(#path { #(#members: #bindings,)* } => #krate::derived::literal(#name, &[#(#parts),*]),)
    }
}
