//! `#[derive(Sample)]`.

use proc_macro2::TokenStream;
use quote::{ToTokens as _, format_ident, quote, quote_spanned};
use syn::spanned::Spanned as _;
use syn::{Data, DeriveInput, Error, Fields, Path, Result, Type};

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
    let Input {
        krate,
        this,
        generics,
        predicates,
        ..
    } = &input;
    let cases = cases(syntax)?;
    let values = cases.iter().map(|case| case.sample(krate));
    let body = if matches!(syntax.data, Data::Struct(_)) {
        quote!(#(#values)*)
    } else {
        let count = cases.len();
        let indices = 0..count;
        let flat = flat_cases(&cases, &syntax.ident.to_string());
        quote!(match _choices.pick_variant(#count, &[#(#flat),*]) {
            #(#indices => #values,)*
            _ => ::core::unreachable!(),
        })
    };
    let arms = cases.iter().map(|case| case.literal(krate));
    // The fields of a packed struct cannot be borrowed.
    let literal = (!is_packed(syntax)).then(|| {
        quote! {
            fn literal(value: &Self) -> #krate::derived::sample::Literal {
                match value { #(#arms)* }
            }
        }
    });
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

/// Returns the indices of the variants that do not contain the enum `name`. Recursion through
/// another type needs a pointer, so the variants without one are preferred.
fn flat_cases(cases: &[Case<'_>], name: &str) -> Vec<usize> {
    let without = |words: &[&str]| -> Vec<usize> {
        let is_flat = |index: &usize| {
            !cases[*index]
                .fields
                .iter()
                .any(|it| mentions(&it.ty, words))
        };
        (0..cases.len()).filter(is_flat).collect()
    };
    let flat = without(&["Self", name, "Box", "Rc", "Arc"]);
    if flat.is_empty() {
        return without(&["Self", name]);
    }
    flat
}

fn mentions(ty: &Type, words: &[&str]) -> bool {
    let text = ty.to_token_stream().to_string();
    let mut all = text.split(|c: char| !c.is_alphanumeric() && c != '_');
    all.any(|word| words.contains(&word))
}

/// Returns a call of the function of `Sample` with this name, for a field of type `ty`.
fn call(krate: &Path, ty: &Type, function: &str, argument: &TokenStream) -> TokenStream {
    let function = format_ident!("{function}", span = ty.span());
    if mentions(ty, &["Box"]) {
        return quote!({
            #[allow(unused_imports, reason = "the type may implement `Sample`")]
            use #krate::derived::sample::Boxed as _;
            <#krate::derived::sample::Probe<#ty>>::#function(#argument)
        });
    }
    quote_spanned!(ty.span()=> #krate::laws::Sample::#function(#argument))
}

impl Case<'_> {
    fn sample(&self, krate: &Path) -> TokenStream {
        let path = &self.path;
        let members = self.fields.members();
        let choices = quote!(_choices);
        let values = (self.fields.iter()).map(|field| call(krate, &field.ty, "sample", &choices));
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
            let literal = call(krate, &field.ty, "literal", &binding.to_token_stream());
            quote!((#label, #literal))
        });
        quote!(#path { #(#members: #bindings,)* } => #krate::derived::sample::literal(#name, &[#(#parts),*]),)
    }
}
