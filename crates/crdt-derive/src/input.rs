//! The struct that a derive macro is applied to, with its `#[crdt(..)]` attributes.

use proc_macro2::{Group, Ident, TokenStream, TokenTree};
use quote::{ToTokens, format_ident, quote};
use syn::ext::IdentExt as _;
use syn::{
    Attribute, DeriveInput, Fields, GenericArgument, Generics, LitStr, Member, Path, PathArguments,
    Result, Type, parse_quote,
};

/// A struct. `Self` is spelled out in its types and bounds, so they are valid in any `impl`.
pub(crate) struct Input<'a> {
    pub(crate) syntax: &'a DeriveInput,
    /// The path of the `crdt` crate.
    pub(crate) krate: Path,
    pub(crate) stored_name: String,
    /// The struct's name with its generic arguments.
    pub(crate) this: TokenStream,
    /// The generic parameters of an `impl`, without angle brackets.
    pub(crate) generics: TokenStream,
    /// The predicates of the struct's `where` clause, each followed by a comma.
    pub(crate) predicates: TokenStream,
    pub(crate) fields: Vec<Field>,
}

pub(crate) struct Field {
    /// In an enum, the index and the name of the variant.
    pub(crate) variant: Option<(usize, Ident)>,
    pub(crate) member: Member,
    pub(crate) position: usize,
    /// The name in Rust, without `r#`.
    pub(crate) name: String,
    pub(crate) stored_name: String,
    /// The argument of `#[crdt(rename)]`.
    rename: Option<String>,
    pub(crate) ty: Type,
    /// Whether the field has `#[crdt(recursive)]`.
    is_marked_recursive: bool,
    /// Whether the field has `#[crdt(view)]`.
    has_view: bool,
}

impl Field {
    /// Returns the field in which the hidden struct of an enum keeps unknown fields.
    pub(crate) fn unknown(input: &Input<'_>) -> Self {
        let krate = &input.krate;
        Self {
            variant: None,
            member: 1.into(),
            position: input.fields.len(),
            name: "unknown".into(),
            stored_name: char::MAX.into(),
            rename: None,
            ty: parse_quote!(#krate::Unknown),
            is_marked_recursive: false,
            has_view: false,
        }
    }

    pub(crate) fn is_added(&self) -> bool {
        self.stored_name.starts_with(':')
    }

    /// Returns the names of the functions that write and read the field.
    pub(crate) fn form(&self) -> TokenStream {
        if self.is_added() {
            quote!(write_added read_added)
        } else {
            quote!(write read)
        }
    }

    /// Returns the name of the variable that holds the function for the field's empty value.
    pub(crate) fn empty(&self) -> Ident {
        format_ident!("__empty_{}", self.position)
    }

    pub(crate) fn initializer(&self) -> TokenStream {
        let member = &self.member;
        let empty = self.empty();
        quote!(#member: #empty())
    }
}

/// The types that the bounds of an `impl` may name.
///
/// A bound on a type that contains the struct would make the `impl` depend on itself, so such a
/// type is represented by its other parts.
#[derive(Default)]
pub(crate) struct Parts<'a> {
    pub(crate) stores: Vec<&'a Type>,
    /// The key types of maps whose values contain the struct.
    pub(crate) keys: Vec<&'a Type>,
    /// Whether a container that is not of the `crdt` crate contains the struct.
    has_own_container: bool,
}

impl<'a> Input<'a> {
    /// Reads the struct. `is_stored` says whether `rename` is allowed.
    pub(crate) fn new(syntax: &'a DeriveInput, fields: &Fields, is_stored: bool) -> Result<Self> {
        let ident = &syntax.ident;
        let (_, arguments, clause) = syntax.generics.split_for_impl();
        let this = quote!(#ident #arguments);
        let options = Options::parse(&syntax.attrs, "crate", is_stored)?;
        let members = fields.iter().zip(fields.members()).enumerate();
        let fields = members.map(|(position, (field, member))| {
            let options = Options::parse(&field.attrs, "recursive", is_stored)?;
            let name = (field.ident.as_ref()).map_or(position.to_string(), unraw);
            Ok(Field {
                variant: None,
                member,
                position,
                stored_name: options.stored_name(&name),
                rename: options.rename,
                name,
                ty: syn::parse2(replace_self(field.ty.to_token_stream(), &this))?,
                is_marked_recursive: options.is_recursive,
                has_view: options.has_view,
            })
        });
        let predicates = clause.iter().flat_map(|clause| &clause.predicates);
        Ok(Self {
            syntax,
            krate: options.krate.unwrap_or_else(|| parse_quote!(::crdt)),
            stored_name: options.rename.unwrap_or_else(|| unraw(ident)),
            generics: replace_self(parameters(&syntax.generics)?, &this),
            predicates: replace_self(quote!(#(#predicates,)*), &this),
            fields: fields.collect::<Result<_>>()?,
            this,
        })
    }

    pub(crate) const fn is_enum(&self) -> bool {
        matches!(self.syntax.data, syn::Data::Enum(_))
    }

    pub(crate) fn parts(&self) -> Parts<'_> {
        let mut parts = Parts::default();
        for field in self.fields.iter().filter(|f| !f.is_marked_recursive) {
            self.split(&field.ty, &mut parts);
        }
        parts
    }

    /// Returns a bound for each of `types` that depends on a generic parameter. The compiler checks
    /// the other types where the struct is declared.
    pub(crate) fn bounds(&self, types: &[&Type], bound: &TokenStream) -> TokenStream {
        let generics = &self.syntax.generics;
        let parameters = generics.type_params().map(|parameter| &parameter.ident);
        let parameters: Vec<_> = parameters
            .chain(generics.const_params().map(|parameter| &parameter.ident))
            .collect();
        let generic = types.iter().filter(|ty| {
            let mut parameters = parameters.iter();
            parameters.any(|parameter| mentions(ty.to_token_stream(), parameter))
        });
        quote!(#(#generic: #bound,)*)
    }

    /// Returns `false` if the struct might not compile with an implementation of `View`, because no
    /// bound can ask whether one of its fields has a view.
    pub(crate) fn may_have_view(&self) -> bool {
        self.fields.iter().all(|field| {
            let mut parts = Parts::default();
            self.split(&field.ty, &mut parts);
            let is_bounded = !field.is_marked_recursive && !parts.has_own_container;
            is_bounded || field.has_view
        })
    }

    /// Returns `true` if no field is recursive, or has the stored form of an added field.
    pub(crate) fn has_plain_fields(&self) -> bool {
        let is_special =
            |field: &Field| field.is_marked_recursive || self.is_in(&field.ty) || field.is_added();
        !self.fields.iter().any(is_special)
    }

    /// Returns the bounds under which all fields implement `Crdt`.
    pub(crate) fn crdt_bounds(&self) -> TokenStream {
        let krate = &self.krate;
        let predicates = &self.predicates;
        let parts = self.parts();
        let stores = self.bounds(&parts.stores, &quote!(#krate::Crdt));
        let keys = self.bounds(&parts.keys, &quote!(#krate::derived::Key));
        quote!(#predicates #stores #keys)
    }

    /// Returns a closure that borrows `field`, with `borrow` being `&` or `&mut`.
    pub(crate) fn accessor(&self, field: &Field, borrow: &TokenStream) -> TokenStream {
        let name = &self.syntax.ident;
        let member = &field.member;
        match &field.variant {
            None => quote!(|this| #borrow this.#member),
            Some((index, variant)) => quote!(|this| match #borrow this.0[#index] {
                #name::#variant { #member: __field, .. } => __field,
                #[allow(unreachable_patterns, reason = "the enum may have one variant")]
                _ => ::core::unreachable!("each variant has its own place"),
            }),
        }
    }

    /// Returns the `crdt::derived::Field` that describes `field`.
    pub(crate) fn describe(&self, field: &Field) -> TokenStream {
        let krate = &self.krate;
        let Field { name, position, .. } = field;
        let variant = field
            .variant
            .as_ref()
            .map(|it| unraw(&it.1))
            .unwrap_or_default();
        let [get, get_mut] = [quote!(&), quote!(&mut)].map(|it| self.accessor(field, &it));
        let rename = field
            .rename
            .as_ref()
            .map_or_else(|| quote!(None), |name| quote!(Some(#name)));
        quote!(#krate::derived::Field::<Self, _> {
            variant: #variant,
            name: #name,
            rename: ::core::option::Option::#rename,
            position: #position,
            get: #get,
            get_mut: #get_mut,
        })
    }

    fn split<'t>(&self, ty: &'t Type, parts: &mut Parts<'t>) {
        if !self.is_in(ty) {
            return parts.stores.push(ty);
        }
        match ty {
            Type::Group(group) => self.split(&group.elem, parts),
            Type::Paren(paren) => self.split(&paren.elem, parts),
            Type::Tuple(tuple) => tuple.elems.iter().for_each(|ty| self.split(ty, parts)),
            Type::Path(path) => {
                let Some(last) = path.path.segments.last() else {
                    return;
                };
                let arguments = type_arguments(&last.arguments);
                if let ("OrMap" | "DotMap" | "RecordMap", [key, _]) =
                    (&*unraw(&last.ident), &*arguments)
                {
                    parts.keys.push(key);
                }
                let known = [
                    "DotMap",
                    "OrList",
                    "OneOf",
                    "Optional",
                    "OrMap",
                    "RecordList",
                    "RecordMap",
                ];
                parts.has_own_container |=
                    last.ident != self.syntax.ident && !known.contains(&&*unraw(&last.ident));
                for argument in arguments.into_iter().filter(|ty| self.is_in(ty)) {
                    self.split(argument, parts);
                }
            }
            _ => {}
        }
    }

    fn is_in(&self, ty: &Type) -> bool {
        mentions(ty.to_token_stream(), &self.syntax.ident)
    }
}

#[derive(Default)]
struct Options {
    rename: Option<String>,
    krate: Option<Path>,
    is_added: bool,
    is_recursive: bool,
    has_view: bool,
}

impl Options {
    fn stored_name(&self, name: &str) -> String {
        let prefix = if self.is_added { ":" } else { "" };
        format!("{prefix}{}", self.rename.as_deref().unwrap_or(name))
    }

    /// Parses the `#[crdt(..)]` attributes. They may contain the option `allowed`, and `rename`
    /// and `added` if `is_stored` is true.
    fn parse(attributes: &[Attribute], allowed: &str, is_stored: bool) -> Result<Self> {
        let mut options = Self::default();
        for attribute in attributes.iter().filter(|a| a.path().is_ident("crdt")) {
            attribute.parse_nested_meta(|meta| {
                let is_repeated = if is_stored && meta.path.is_ident("rename") {
                    let name = stored_name(&meta.value()?.parse()?)?;
                    options.rename.replace(name).is_some()
                } else if is_stored && allowed != "crate" && meta.path.is_ident("added") {
                    std::mem::replace(&mut options.is_added, true)
                } else if allowed == "recursive" && meta.path.is_ident("view") {
                    std::mem::replace(&mut options.has_view, true)
                } else if !meta.path.is_ident(allowed) {
                    let others = match allowed {
                        _ if !is_stored => "",
                        "crate" => " or `rename`",
                        "rename" => " or `added`",
                        _ => ", `added` or `rename`",
                    };
                    let expected = format!("unknown option; expected `{allowed}`{others}");
                    return Err(meta.error(expected));
                } else if allowed == "crate" {
                    options.krate.replace(meta.value()?.parse()?).is_some()
                } else {
                    std::mem::replace(&mut options.is_recursive, true)
                };
                if is_repeated {
                    Err(meta.error("this option is given twice"))
                } else {
                    Ok(())
                }
            })?;
        }
        Ok(options)
    }
}

fn stored_name(literal: &LitStr) -> Result<String> {
    let name = literal.value();
    // In readable formats a colon separates the name from the shape.
    if name.is_empty() || name.len() > 255 || name.contains(':') {
        let message = "a stored name must have 1 to 255 bytes and must not contain `:`";
        return Err(syn::Error::new(literal.span(), message));
    }
    Ok(name)
}

pub(crate) fn stored_name_of(variant: &syn::Variant) -> Result<String> {
    let options = Options::parse(&variant.attrs, "rename", true)?;
    Ok(options.stored_name(&unraw(&variant.ident)))
}

pub(crate) fn unraw(ident: &Ident) -> String {
    ident.unraw().to_string()
}

/// Returns the generic parameters with their bounds and without their defaults.
fn parameters(generics: &Generics) -> Result<TokenStream> {
    let without_defaults: Generics = syn::parse2(generics.split_for_impl().0.into_token_stream())?;
    Ok(without_defaults.params.into_token_stream())
}

fn type_arguments(arguments: &PathArguments) -> Vec<&Type> {
    let PathArguments::AngleBracketed(arguments) = arguments else {
        return Vec::new();
    };
    let types = arguments.args.iter().filter_map(|argument| match argument {
        GenericArgument::Type(ty) => Some(ty),
        _ => None,
    });
    types.collect()
}

/// Returns `true` if `ident` starts a path in `tokens`. `other::Name` is not the struct `Name`.
fn mentions(tokens: TokenStream, ident: &Ident) -> bool {
    let mut colons = 0;
    tokens.into_iter().any(|token| {
        let is_qualified = colons == 2;
        colons = match &token {
            TokenTree::Punct(punct) if punct.as_char() == ':' => colons + 1,
            _ => 0,
        };
        match token {
            TokenTree::Ident(found) => found == *ident && !is_qualified,
            TokenTree::Group(group) => mentions(group.stream(), ident),
            TokenTree::Punct(_) | TokenTree::Literal(_) => false,
        }
    })
}

fn replace_self(tokens: TokenStream, this: &TokenStream) -> TokenStream {
    let replaced = tokens.into_iter().map(|token| match token {
        TokenTree::Ident(ident) if ident == "Self" => this.clone(),
        TokenTree::Group(group) => {
            let mut replaced = Group::new(group.delimiter(), replace_self(group.stream(), this));
            replaced.set_span(group.span());
            replaced.into_token_stream()
        }
        other => other.into(),
    });
    replaced.collect()
}
