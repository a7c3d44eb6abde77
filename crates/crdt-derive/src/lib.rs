//! The derive macros of the `crdt` crate.
//!
//! Do not depend on this crate directly. Enable the `derive` feature of `crdt`, and import
//! `crdt::Crdt` or `crdt::Lattice`. The generated code calls unstable functions of `crdt`, so the
//! two crates must have the same version.

mod causal;
mod input;
mod product;
mod sample;
mod value;
mod variants;

use proc_macro::TokenStream;
use syn::{DeriveInput, Error, parse_macro_input};

/// Makes a struct with named fields a causal CRDT, in which each field merges on its own.
///
/// Each field must implement the `Crdt` trait: `Register`, `MvCell`, `Counter`, `Text`, `List`, a
/// causal set or flag, an `OrMap`, or another derived struct. Read a field directly. Change it
/// through the method of the same name on `Edit`. For an optional field, use `Optional<T>`. For a
/// `Lattice`, or a type with your own merge function, use `Merged<T>`.
///
/// The macro also takes an enum with such fields. `OneOf<Enum>` is then the CRDT; its documentation
/// has an example.
///
/// | Concurrent operations | Outcome |
/// |---|---|
/// | changes to different fields | both apply |
/// | two changes to one field | the field's type resolves the conflict |
/// | a change, and removal of the struct from a map | the struct stays, with only that change |
///
/// ```
/// use crdt::{AddWinsSet, Counter, Crdt, Doc, Register};
///
/// #[derive(Crdt)]
/// struct Card {
///     title: Register<String>,
///     tags: AddWinsSet<String>,
///     votes: Counter,
/// }
///
/// let mut a = Doc::<Card>::new()?;
/// let mut b = Doc::<Card>::open(&a.save()?)?;
/// a.change(|card| card.title().set("Ship it"));
/// b.change(|card| card.votes().add(1));
/// a.merge(&b.save()?)?;
/// assert_eq!(a.title.get().map(String::as_str), Some("Ship it"));
/// assert_eq!(a.votes.value(), 1);
///
/// // In a test: checks the lattice, delta and convergence laws.
/// crdt::laws::check::<Card>()?;
/// # Ok::<(), Box<dyn std::error::Error>>(())
/// ```
///
/// **Cost.** The sum of the costs of the fields, which share one causal context. Each non-empty
/// field adds the length of its stored name plus 6 bytes to the postcard encoding of a state or
/// delta.
///
/// # Generated items
///
/// | Item | Condition |
/// |---|---|
/// | `Clone`, `Debug`, `Default`, `PartialEq`, `Eq`, `Hash` | always; do not derive these yourself |
/// | `DotStore`, `Cell`, `Crdt` | always |
/// | the trait `CardEdit`, for a struct `Card` | always |
/// | `laws::Generate` | all keys, elements and values implement `laws::Sample` |
/// | `View` | feature `json`, and all keys, elements and values implement serde's traits |
/// | `Undo` | feature `json`, and all keys, elements and values are `Send`, `Sync` and `'static` |
/// | `Serialize`, `Deserialize` | feature `serde`, and all fields implement them |
/// | `Shape`, `Enveloped` | feature `postcard`, and all fields and type parameters implement `Shape` |
///
/// If a condition does not hold, the struct compiles and only lacks those traits. Your crate needs
/// neither `std` nor its own dependency on serde.
///
/// `CardEdit` provides the methods on `Edit<'_, Card>`, so import it in other modules that change a
/// card. It has the visibility of the struct, and it includes private fields. A field cannot be
/// named `parts`, `into` or `try_into`, because `Edit` has methods with those names.
///
/// # Attributes
///
/// | Attribute | On | Effect |
/// |---|---|---|
/// | `#[crdt(rename = "name")]` | struct, enum, variant, field | sets the stored name, which defaults to the name in Rust |
/// | `#[crdt(added)]` | field, variant | lets older programs keep it; with serde, the field's type needs `Shape` |
/// | `#[crdt(recursive)]` | field | marks a type that contains the struct indirectly; see [recursion](#recursion) |
/// | `#[crdt(crate = path)]` | struct | names the `crdt` crate if it is renamed or re-exported |
///
/// # Changing the struct
///
/// Every format stores fields by name and omits empty fields.
///
/// | Change | Old data in the new program |
/// |---|---|
/// | add a field | opens; the new field is empty |
/// | add or remove `added` on a released field | is rejected, or kept as unknown; the mark is part of the stored name |
/// | reorder fields | opens; the bytes are the same |
/// | rename a field or the struct | opens if `rename` keeps the stored name |
/// | remove a field | is rejected if the field has data; keep the field, for example as `_unused` with `rename` |
/// | change the type of a field | is rejected if the field has data; add a new field instead |
/// | add, remove or change a type argument | is rejected, because type arguments are part of the struct's shape |
///
/// An old program keeps a new field that has `#[crdt(added)]` if its struct has a field of the type
/// `Unknown`. Otherwise it rejects data in the new field. It cannot just skip that data. Its state
/// would then list the field's writes as seen without storing them, which is how a removal is
/// represented. `laws::check_upgrade` tests two versions of a struct.
///
/// ```
/// use crdt::{Causal, CausalReplica, Counter, Crdt, ObjectId, Register, ReplicaId, decode, encode};
///
/// #[derive(Crdt)]
/// struct Card {
///     title: Register<String>,
/// }
///
/// #[derive(Crdt)]
/// #[crdt(rename = "Card")]
/// struct Task {
///     #[crdt(rename = "title")]
///     summary: Register<String>,
///     #[crdt(added)]
///     votes: Counter,
/// }
///
/// let mut old = CausalReplica::<Card>::new(ObjectId(1), ReplicaId(1));
/// let file = encode(&old.change(|card| card.title().set("Ship it")))?;
/// let task: Causal<Task> = decode(&file, 1_000)?;
/// assert_eq!(task.summary.get().map(String::as_str), Some("Ship it"));
/// assert_eq!(task.votes.value(), 0);
/// # Ok::<(), crdt::EnvelopeError>(())
/// ```
///
/// Each field is stored with its name and its *shape*: a fingerprint of its type, from the `Shape`
/// trait. A reader detects a changed type by comparing shapes, so both the writing and the reading
/// program must have a shape for the field. A field has no shape in these cases, and a format that
/// is not self-describing can then misread a changed type:
///
/// - The `postcard` feature is disabled.
/// - The field's type does not implement `Shape`. Such a struct cannot be passed to `crdt::encode`.
/// - The field's type depends on a type parameter without a `Shape` bound. Declare the struct as
///   `struct Note<T: Shape>` to have such fields checked.
///
/// # Recursion
///
/// A struct can contain itself through an `OrMap` or a `List`.
///
/// ```
/// use crdt::{Crdt, OrMap, Register};
///
/// #[derive(Crdt)]
/// struct Folder {
///     owner: Register<String>,
///     folders: OrMap<String, Folder>,
/// }
///
/// crdt::laws::check::<Folder>()?;
/// # Ok::<(), crdt::laws::LawViolation>(())
/// ```
///
/// The macro recognises the struct's unqualified name and `Self`. If the cycle passes through
/// another struct, a type alias or a qualified path, put `#[crdt(recursive)]` on one field of the
/// cycle. Without it, the compiler reports an overflow while evaluating a requirement. The type of
/// a marked field must meet all conditions in the table of generated items. A struct with a marked
/// field implements `View` and `Undo` only if you write `#[crdt(recursive, view)]`, which requires
/// the field's type to implement both traits.
///
/// `MAX_ENVELOPE_DEPTH` limits how deeply an encoded value can nest. Each derived struct counts as
/// one level, and so does each map.
///
/// Source: Almeida, Shoker, Baquero, *Delta State Replicated Data Types*, 2018, section 7.3 (a map
/// with fixed keys).
#[proc_macro_derive(Crdt, attributes(crdt))]
pub fn derive_crdt(input: TokenStream) -> TokenStream {
    expand(input, causal::derive)
}

/// Makes a struct the product of its fields' lattices, in which each field joins on its own.
///
/// The struct can have named or unnamed fields, and each must implement the `Lattice` trait. The
/// macro implements `Lattice` and `PartialOrd`, and also `Difference` if all fields implement it.
/// `a <= b` holds if it holds for every field. Derive `Debug`, `Clone`, `Default`, `PartialEq` and
/// `Eq` yourself, and serde's traits if you need them.
///
/// ```
/// use crdt::{Difference, GSet, Lattice, Max, Min, laws};
///
/// #[derive(Debug, Clone, Default, PartialEq, Eq, Lattice)]
/// struct Readings {
///     lowest: Min<i32>,
///     highest: Max<i32>,
///     sensors: GSet<&'static str>,
/// }
///
/// let reading = |sensor, value| Readings {
///     lowest: Min::of(value),
///     highest: Max::of(value),
///     sensors: GSet::from_iter([sensor]),
/// };
/// let a = reading("roof", 31);
/// let b = reading("cellar", 12);
/// let c = reading("roof", 35);
/// let both = a.clone().joined(&b);
/// assert_eq!((both.lowest.get(), both.highest.get()), (Some(&12), Some(&31)));
/// assert_eq!(c.difference(&both), Readings { highest: Max::of(35), ..Readings::default() });
///
/// // In a test: checks the laws on states of your choice.
/// laws::check_lattice(&a, &b, &c)?;
/// laws::check_difference(&a, &b)?;
/// # Ok::<(), laws::LawViolation>(())
/// ```
///
/// The attributes `#[crdt(crate = path)]` and `#[crdt(recursive)]` work as for
/// [`Crdt`](macro@Crdt).
///
/// **When not to use it.** For causal fields such as `Register`, `Text` and `OrMap`, derive
/// [`Crdt`](macro@Crdt). If one field must be reset when another changes, use `LexicographicPair`.
///
/// Source: Baquero, Almeida, Cunha, Ferreira, *Composition in State-based Replicated Data Types*,
/// 2017, section 4 (products).
#[proc_macro_derive(Lattice, attributes(crdt))]
pub fn derive_lattice(input: TokenStream) -> TokenStream {
    expand(input, product::derive)
}

/// Lets the checks in `crdt::laws` generate values of a struct or an enum, such as the operations
/// of a test.
///
/// Each field must implement `Sample`, or be a `Box<T>` or `Option<Box<T>>` of such a type. All
/// variants are equally likely. The attribute `#[crdt(crate = path)]` works as for
/// [`Crdt`](macro@Crdt).
///
/// ```
/// use crdt::laws::{Choices, Sample};
///
/// #[derive(Debug, PartialEq, Sample)]
/// enum Op {
///     Put { key: String, value: u64 },
///     Remove(String),
///     Clear,
/// }
///
/// assert!((0..20).any(|seed| Op::sample(&mut Choices::new(seed)) == Op::Clear));
/// ```
#[proc_macro_derive(Sample, attributes(crdt))]
pub fn derive_sample(input: TokenStream) -> TokenStream {
    expand(input, |syntax| sample::derive(syntax, &quote::quote!()))
}

/// Derives the traits that a plain enum or struct needs to be stored in a `Register`, an `MvCell`
/// or a set.
///
/// A write replaces the whole value. To merge fields separately, derive [`Crdt`](macro@Crdt).
///
/// ```
/// use crdt::{Document, ObjectId, Register, Value};
///
/// #[derive(Value)]
/// enum Status {
///     Open,
///     Blocked { reason: String },
///     Done,
/// }
///
/// let mut task = Document::<Register<Status>>::new_with_random(ObjectId(1), 1);
/// task.change(|status| status.set(Status::Done));
/// let opened = Document::<Register<Status>>::open_with_random(&task.save()?, 2)?;
/// assert_eq!(opened.get(), Some(&Status::Done));
/// # Ok::<(), crdt::document::DocumentError>(())
/// ```
///
/// Each field must implement `Clone`, `Debug`, `Ord`, `Hash` and serde's traits. Use `Float` for a
/// float, and `encoding::Cbor<T>` for any other serde type.
///
/// # Generated items
///
/// | Item | Condition |
/// |---|---|
/// | `Clone`, `Debug`, `PartialEq`, `Eq`, `PartialOrd`, `Ord`, `Hash` | always; you can add `Copy` and `Default` |
/// | `Serialize`, `Deserialize`, `Shape` | feature `postcard`; your crate needs no dependency on serde |
/// | `laws::Sample` | all fields implement it, and the type is not recursive |
///
/// **The order is alphabetical.** Variants and named fields compare in the order of their stored
/// names, so `High < Low`. The order of declaration is ignored because sets are stored sorted, and
/// must still be sorted after you reorder the variants or fields.
///
/// # Attributes
///
/// `#[crdt(rename = "name")]` and `#[crdt(crate = path)]` on the type, and `#[crdt(recursive)]` on
/// a field, work as for [`Crdt`](macro@Crdt). `#[serde(..)]` attributes work, except for `alias`,
/// `bound`, `crate` and `remote`. A flattened enum with a `tag` must be the last flattened field.
///
/// # Changing the type
///
/// Human-readable formats such as JSON store the ordinary serde form. Binary formats store that
/// form as one byte string of CBOR, with at most `MAX_ENVELOPE_DEPTH` levels. Both store variants
/// and fields by name.
///
/// | Change | Old data in the new program |
/// |---|---|
/// | add a variant; reorder variants or named fields | opens |
/// | add a field | opens if the field is an `Option` or has `#[serde(default)]` |
/// | rename the type | opens if `#[crdt(rename)]` keeps the stored name |
/// | rename a variant or field | opens if `#[serde(rename)]` keeps the stored name |
/// | remove a variant or field | is refused if the data has it |
///
/// A program refuses a variant or field that it does not know with `EnvelopeError::InvalidValue`,
/// because it would otherwise send the value to other replicas without that part. Give a new field
/// `skip_serializing_if`, so that old programs can read the values that do not use the field. In
/// human-readable formats, unknown fields are detected only by `#[serde(deny_unknown_fields)]`,
/// which the macro adds unless the type uses `flatten` or is a struct with a `tag`.
///
/// Encoding returns `EnvelopeError::InvalidValue` for a value that would decode to a different
/// value. Examples are `Some(None)`, and an untagged variant that looks like an earlier one.
#[proc_macro_derive(Value, attributes(crdt, serde))]
pub fn derive_value(input: TokenStream) -> TokenStream {
    expand(input, value::derive)
}

fn expand(
    input: TokenStream,
    derive: fn(&DeriveInput) -> syn::Result<proc_macro2::TokenStream>,
) -> TokenStream {
    let derived = derive(&parse_macro_input!(input as DeriveInput));
    derived.unwrap_or_else(Error::into_compile_error).into()
}
