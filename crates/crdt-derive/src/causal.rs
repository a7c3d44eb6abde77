//! `#[derive(Crdt)]`.

use proc_macro2::{Literal, TokenStream};
use quote::{ToTokens as _, format_ident, quote};
use syn::{Data, DeriveInput, Error, Fields, Result};

use crate::input::{Field, Input, Parts, unraw};

/// Methods that every `Edit` has. A call would not reach a field's method of the same name.
pub(crate) const RESERVED: [&str; 3] = ["parts", "into", "try_into"];

pub(crate) fn derive(syntax: &DeriveInput) -> Result<TokenStream> {
    if let Data::Enum(data) = &syntax.data {
        return crate::variants::derive(syntax, data);
    }
    let mut input = Input::new(syntax, named_fields(syntax)?, true)?;
    let fields = input.fields.iter().map(Field::initializer);
    let empty = quote!(Self { #(#fields,)* });
    let implementations = implementations(&mut input, &empty);
    let methods = input.fields.iter().map(|field| {
        let krate = &input.krate;
        let accessor = input.accessor(field, &quote!(&mut));
        let ty = &field.ty;
        Method {
            name: field.member.to_token_stream(),
            doc: format!("Returns an `Edit` for changing the field `{}`.", field.name),
            result: quote!(-> #krate::Edit<'_, #ty>),
            body: quote!(#krate::derived::project(self, #accessor)),
        }
    });
    let edit_trait = edit_trait(
        &input,
        &input.this,
        &input.predicates,
        &Vec::from_iter(methods),
    );
    Ok(quote!(#implementations #edit_trait))
}

/// Implements all traits of a struct. `empty` constructs it from its fields' initializers.
pub(crate) fn implementations(input: &mut Input<'_>, empty: &TokenStream) -> TokenStream {
    (input.fields).sort_by(|a, b| a.stored_name.cmp(&b.stored_name));
    // The implementations accompany these errors, so that uses of the struct cause no more errors.
    let errors = check_names(input).err().map(Error::into_compile_error);
    let Input {
        krate,
        this,
        generics,
        syntax,
        stored_name,
        ..
    } = &*input;
    let Parts { stores, keys, .. } = input.parts();
    let bounds = input.crdt_bounds();

    let header = quote!([#generics] #this, [#bounds]);
    let parts = quote!([#(#stores,)*] [#(#keys,)*]);
    let fields = input.fields.iter().enumerate().map(|(index, field)| {
        let index = Literal::usize_unsuffixed(index);
        let stored_name = &field.stored_name;
        let described = input.describe(field);
        let ty = &field.ty;
        quote!(#index #stored_name #described => #ty,)
    });
    let fields = Vec::from_iter(fields);
    // The hidden field of an enum comes last, and has no edits.
    let declared = &fields[..fields.len() - usize::from(input.is_enum())];
    let declared = quote!([#(#declared)*]);
    let fields = quote!([#(#fields)*]);
    let forms = input.fields.iter().map(Field::form);
    let deserialize = if input.fields.iter().any(Field::is_added) {
        quote!(#krate::derived::wire::DeserializeOwned)
    } else {
        quote!(#krate::derived::wire::Deserialize<'__de>)
    };
    let parameters = syntax.generics.type_params().map(|p| &p.ident);
    let plain = input.has_plain_fields().then(|| quote!([#(#stores,)*]));
    let name = unraw(&syntax.ident);
    let view =
        (input.may_have_view()).then(|| quote!(#krate::__impl_view!(#header #parts #fields);));
    let field_list = field_list(input, &bounds, empty);
    quote! {
        #errors
        #field_list
        #krate::__impl_store!(#header #name);
        #krate::__impl_generate!(#header #parts #declared);
        #krate::__impl_serde!(#header #parts #fields #stored_name [#(#forms)*] #deserialize);
        #krate::__impl_shape!(#header #parts [#(#parameters)*] #stored_name #plain);
        #view
    }
}

fn named_fields(syntax: &DeriveInput) -> Result<&Fields> {
    let message = match &syntax.data {
        Data::Struct(data) if matches!(data.fields, Fields::Named(_)) => return Ok(&data.fields),
        Data::Struct(_) => {
            "`Crdt` can only be derived for a struct with named fields, because fields are stored \
             by name; give each field a name"
        }
        Data::Enum(_) | Data::Union(_) => {
            "`Crdt` can only be derived for a struct with named fields, or for an enum"
        }
    };
    Err(Error::new(syntax.ident.span(), message))
}

/// Checks the names of the fields, which must be sorted by stored name.
fn check_names(input: &Input<'_>) -> Result<()> {
    if let Some(field) = input
        .fields
        .iter()
        .find(|f| f.variant.is_none() && RESERVED.contains(&&*f.name))
    {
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
fn field_list(input: &Input<'_>, bounds: &TokenStream, empty: &TokenStream) -> TokenStream {
    let Input {
        krate,
        this,
        generics,
        fields,
        ..
    } = input;
    let empties = input.fields.iter().map(Field::empty);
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
                move || #empty
            }
        }
    }
}

/// A method of the trait `<Name>Edit`.
pub(crate) struct Method {
    pub(crate) name: TokenStream,
    pub(crate) doc: String,
    /// The return type with its arrow, if any.
    pub(crate) result: TokenStream,
    pub(crate) body: TokenStream,
}

/// Declares the trait `<Name>Edit`, and implements it for an `Edit` of `this`.
pub(crate) fn edit_trait(
    input: &Input<'_>,
    this: &TokenStream,
    predicates: &TokenStream,
    methods: &[Method],
) -> TokenStream {
    let Input {
        krate, generics, ..
    } = input;
    let visibility = &input.syntax.vis;
    let name = unraw(&input.syntax.ident);
    let edit = format_ident!("{name}Edit");
    let arguments = input.syntax.generics.split_for_impl().1;
    let summary = format!("Methods for changing the fields of `{name}` through an `Edit`.");
    let signatures = methods
        .iter()
        .map(|Method { name, result, .. }| quote!(fn #name(&mut self) #result));
    let signatures: Vec<_> = signatures.collect();
    let docs = methods.iter().map(|it| &it.doc);
    let bodies = methods.iter().map(|it| &it.body);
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
                #signatures;
            )*
        }

        #[automatically_derived]
        impl<#generics> #edit #arguments for #krate::Edit<'_, #this> where #predicates {
            #(
                #[inline]
                #signatures {
                    #bodies
                }
            )*
        }
    }
}
