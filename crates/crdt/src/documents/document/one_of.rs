//! The replicated state of an enum whose fields are CRDTs.

use alloc::string::String;
use core::fmt;
use core::hash::{Hash, Hasher};

use super::{Crdt, Paths};
use crate::causal::contents::wants_contents;
use crate::causal::edit::project;
use crate::causal::{CausalContext, Clear, Edit, forward_store, remove_observed};
use crate::codec::{Enveloped, Shape};
use crate::register::Register;
use crate::traits::{Choices, Generate};

/// A CRDT that holds one variant of an enum with `#[derive(Crdt)]`. The variant's fields merge like
/// those of a struct.
///
/// Declare a field as `OneOf<E>`, not as `E`: the state must keep all variants that replicas chose
/// concurrently, and a plain enum holds only one.
///
/// The derive adds two kinds of method on [`Edit`]. For a variant `Image` with a field `url`, they
/// are `set_image()` and `image_url()`. `set_image()` switches to `Image` with empty fields, unless
/// `Image` is the current variant. `image_url()` edits the field `url`, or returns `None` if
/// another variant is current. A method name that is a keyword or already taken, such as `type` or
/// `clear`, gets a trailing underscore. If two methods would get the same name, rename a variant in
/// Rust, and keep its stored name with `#[crdt(rename)]`. The derive implements no standard trait
/// for the enum itself.
///
/// | Concurrent operations | Outcome |
/// |---|---|
/// | two changes in one variant | the fields merge |
/// | switches to different variants | one wins, as in a [`Register`] |
/// | a switch, and a change in the previous variant | the switch wins |
/// | a losing switch, and a `clear` that observed only the winner | the losing variant appears |
///
/// ```
/// use crdt::{Crdt, Doc, OneOf, Register, Text};
///
/// #[derive(Crdt)]
/// enum Block {
///     Divider,
///     Paragraph(Text),
///     Image { url: Register<String>, caption: Text },
/// }
///
/// let mut a = Doc::<OneOf<Block>>::new()?;
/// a.change(|block| block.set_image());
/// let mut b = Doc::<OneOf<Block>>::open(&a.save()?)?;
/// a.change(|block| block.image_url().expect("the block is an image").set("cat.png"));
/// b.change(|block| block.set_paragraph());
/// a.merge(&b.save()?)?;
/// assert!(matches!(a.get(), Some(Block::Paragraph(text)) if text.is_empty()), "the switch wins");
/// assert!(a.change(|block| block.image_url().is_none()));
/// # Ok::<(), Box<dyn std::error::Error>>(())
/// ```
///
/// Variants and fields are stored by name, so you can reorder them. Mark a later one with
/// `#[crdt(added)]`. An older program then keeps it, and reads the variant as
/// [unknown](Self::is_unknown). It refuses data with an unmarked variant that it lacks.
///
/// **Cost.** In memory, one value of the enum for each variant. Empty fields are not encoded.
///
/// **When not to use it.** If the enum is replaced as a whole, derive `Value` and put it in a
/// `Register`.
#[doc(alias("enum", "variant", "union"))]
pub struct OneOf<E: Enum> {
    /// The stored name of the chosen variant, and the fields of all variants.
    pub(crate) store: (Register<String>, E::Fields),
}

impl<E: Enum> OneOf<E> {
    /// Returns the current variant, or `None` if none is chosen or if it is unknown.
    pub fn get(&self) -> Option<&E> {
        Some(E::variant(&self.store.1, self.index()?))
    }

    /// Returns `true` if the current variant was added by a later version of the enum.
    pub fn is_unknown(&self) -> bool {
        self.store.0.get().is_some() && self.index().is_none()
    }

    pub(crate) fn index(&self) -> Option<usize> {
        Self::index_of(self.store.0.get()?)
    }

    fn index_of(stored_name: &str) -> Option<usize> {
        E::STORED_NAMES.iter().position(|it| *it == stored_name)
    }
}

impl<E: Enum> Edit<'_, OneOf<E>> {
    /// Removes the variants that this change has observed.
    pub fn clear(&mut self) {
        remove_observed(self, &CausalContext::default());
    }
}

/// An enum with `#[derive(Crdt)]`.
#[diagnostic::on_unimplemented(message = "`{Self}` is not an enum with `#[derive(Crdt)]`")]
pub trait Enum: Sized {
    /// A derived struct with the fields of all variants.
    type Fields: Crdt;
    /// The names of the variants in Rust.
    const NAMES: &'static [&'static str];
    /// The stored names of the variants.
    const STORED_NAMES: &'static [&'static str];

    /// Returns the variant `index`.
    fn variant(fields: &Self::Fields, index: usize) -> &Self;

    /// Returns the live events in the fields of the variant with this name in Rust.
    fn events_of(fields: &Self::Fields, variant: &str) -> CausalContext;

    /// Formats the variant with this name in Rust.
    fn fmt_variant(fields: &Self::Fields, variant: &str, f: &mut fmt::Formatter<'_>)
    -> fmt::Result;
}

/// Switches the enum to the variant at position `index`, unless that variant is already selected.
/// Returns an [`Edit`] for the fields of all variants.
pub fn select<'a, E: Enum>(edit: &'a mut Edit<'_, OneOf<E>>, index: usize) -> Edit<'a, E::Fields> {
    if edit.index() != Some(index) {
        let mut both = project(edit, |it| &mut it.store);
        both.first().set(E::STORED_NAMES[index]);
        remove_observed(&mut both.second(), &CausalContext::default());
    }
    project(edit, |it| &mut it.store.1)
}

/// Returns an [`Edit`] for one field of the enum variant at position `index`, or `None` if that
/// variant is not the selected one.
pub fn project_variant<'a, E: Enum, F>(
    edit: &'a mut Edit<'_, OneOf<E>>,
    index: usize,
    field: fn(&mut E::Fields) -> &mut F,
) -> Option<Edit<'a, F>> {
    (edit.index() == Some(index)).then(|| select(edit, index).into_part(field))
}

forward_store!([E: Enum] OneOf<E>, store, |this| this.store.0.get().is_some());

impl<E: Enum> Clear for OneOf<E> {}

impl<E: Enum> Crdt for OneOf<E> {
    fn locate(&self, dots: &CausalContext, paths: &mut Paths) {
        if let Some(crate::causal::inspect::Inspection::Unknown(_)) = paths.inspection {
            for (dot, (_, name)) in self.store.0.writes.iter() {
                if dots.contains(dot) && Self::index_of(name).is_none() {
                    paths.record_unknown(name, CausalContext::default());
                }
            }
        }
        self.store.0.locate(dots, paths);
        self.store.1.locate(dots, paths);
    }
}

impl<E: Enum<Fields: Generate>> Generate for OneOf<E> {
    fn generate(edit: &mut Edit<'_, Self>, choices: &mut Choices) {
        let index = match (choices.pick(8), edit.index()) {
            (0, _) => return edit.clear(),
            (3.., Some(current)) => current,
            _ => choices.pick(E::NAMES.len()),
        };
        // This may change a field of another variant, as a concurrent change does.
        E::Fields::generate(&mut select(edit, index), choices);
    }
}

impl<E: Enum> Clone for OneOf<E> {
    fn clone(&self) -> Self {
        Self {
            store: self.store.clone(),
        }
    }
}

impl<E: Enum> Default for OneOf<E> {
    fn default() -> Self {
        Self {
            store: Default::default(),
        }
    }
}

impl<E: Enum> PartialEq for OneOf<E> {
    fn eq(&self, other: &Self) -> bool {
        self.store == other.store
    }
}

impl<E: Enum> Eq for OneOf<E> {}

impl<E: Enum> Hash for OneOf<E> {
    fn hash<H: Hasher>(&self, state: &mut H) {
        self.store.hash(state);
    }
}

impl<E: Enum> fmt::Debug for OneOf<E> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        if wants_contents(f) {
            return match self.index() {
                Some(index) => E::fmt_variant(&self.store.1, E::NAMES[index], f),
                None => f.write_str(if self.is_unknown() { "Unknown" } else { "None" }),
            };
        }
        let (variant, fields) = &self.store;
        f.debug_tuple("OneOf").field(variant).field(fields).finish()
    }
}

impl<E: Enum<Fields: Shape>> Shape for OneOf<E> {
    const SHAPE: u32 = crate::codec::shape_of("one of", &[<E::Fields as Shape>::SHAPE]);
}

impl<E: Enum<Fields: Shape>> Enveloped for OneOf<E> {
    const KIND: u16 = crate::codec::envelope::ONE_OF;
}

mod wire {
    use serde::de::Error as _;
    use serde::{Deserialize, Deserializer, Serialize, Serializer};

    use super::{Enum, OneOf};
    use crate::causal::unknown::ADDED;

    impl<E: Enum<Fields: Serialize>> Serialize for OneOf<E> {
        fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
            self.store.serialize(serializer)
        }
    }

    impl<'de, E: Enum<Fields: Deserialize<'de>>> Deserialize<'de> for OneOf<E> {
        fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
            let store = Deserialize::deserialize(deserializer)?;
            let this = Self { store };
            let unknown = (this.store.0.values())
                .find(|it| !it.starts_with(ADDED) && Self::index_of(it).is_none());
            match unknown {
                Some(name) => Err(D::Error::unknown_variant(name, E::STORED_NAMES)),
                None => Ok(this),
            }
        }
    }
}
