//! `#[derive(Lattice)]`.

use proc_macro2::TokenStream;
use quote::quote;
use syn::{Data, DeriveInput, Error, Result};

use crate::input::Input;

pub(crate) fn derive(syntax: &DeriveInput) -> Result<TokenStream> {
    let Data::Struct(data) = &syntax.data else {
        let message = "`Lattice` can only be derived for a struct; to join values of this type, \
                       wrap them in `Max<T>`, `Min<T>` or `LwwRegister<T>`";
        return Err(Error::new(syntax.ident.span(), message));
    };
    let input = Input::new(syntax, &data.fields, false)?;
    let Input {
        krate,
        this,
        generics,
        predicates,
        ..
    } = &input;
    let stores = input.parts().stores;
    let field_bounds = input.bounds(&stores, &quote!(#krate::Lattice));
    // The standard derives put their own bounds on the type parameters.
    let supertraits = quote! {
        ::core::clone::Clone + ::core::fmt::Debug + ::core::default::Default + ::core::cmp::Eq
    };
    // With `for`, a false bound is no compile error, so `requirement` reports the only one.
    let bounds = quote!(#predicates #field_bounds for<'__a> #this: #supertraits,);
    let requirement = (syntax.generics.params.is_empty())
        .then(|| quote!(const _: () = #krate::derived::require_standard_traits::<#this>();));
    let members = input.fields.iter().map(|field| &field.member);
    let types = input.fields.iter().map(|field| &field.ty);
    let described = input.fields.iter().map(|field| input.describe(field));
    Ok(quote! {
        #requirement

        #[automatically_derived]
        impl<#generics> #krate::derived::Product for #this where #bounds {
            #[inline]
            fn fields(__visitor: &mut impl #krate::derived::ProductVisitor<Self>) {
                #(__visitor.visit::<#types>(#described);)*
            }
        }

        #[automatically_derived]
        impl<#generics> ::core::cmp::PartialOrd for #this where #bounds {
            fn partial_cmp(&self, other: &Self) -> ::core::option::Option<::core::cmp::Ordering> {
                #krate::derived::product::partial_cmp(self, other)
            }
        }

        #[automatically_derived]
        impl<#generics> #krate::Lattice for #this where #bounds {
            fn join(&mut self, other: &Self) -> bool {
                #krate::derived::product::join(self, other)
            }

            fn join_owned(&mut self, mut other: Self) -> bool {
                #krate::derived::product::join_owned(self, &mut other)
            }
        }

        #[automatically_derived]
        impl<#generics> #krate::Difference for #this
        where
            #bounds
            #(for<'__a> #stores: #krate::Difference,)*
        {
            fn difference(&self, _other: &Self) -> Self {
                Self {
                    #(#members: #krate::Difference::difference(&self.#members, &_other.#members),)*
                }
            }
        }
    })
}
