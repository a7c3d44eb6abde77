//! Generated changes for the law kit.

use super::{RecordJson, text};
use crate::causal::Edit;
use crate::json::generate::{place, sample};
use crate::traits::{Choices, Generate, Sample as _};

impl Generate for RecordJson {
    fn generate(edit: &mut Edit<'_, Self>, choices: &mut Choices) {
        let (mut pointer, held) = place(edit.to_value(), choices);
        if pointer.is_empty() && choices.pick(8) > 0 {
            pointer = ["/a", "/b"][choices.pick(2)].into();
        }
        let value = sample(choices, 2);
        let string = <&str>::sample(choices);
        // A rejected edit changes nothing, which is a valid generated change.
        let _ = match (choices.pick(9), held.as_array()) {
            (0, _) => edit.remove(&pointer),
            (1, _) => edit.set_text(&pointer, string),
            (2, Some(_)) => edit.push(&pointer, &text(string)),
            (3 | 4, Some(items)) => edit.insert(&pointer, choices.pick(items.len() + 1), &value),
            (5 | 6, Some(items)) => {
                let item = alloc::format!("{pointer}/{}", choices.pick(items.len()));
                edit.move_item(&item, choices.pick(items.len()))
            }
            (2..=6, _) if edit.text(&pointer).is_some() => {
                let start = choices.pick(2);
                edit.splice(&pointer, start..start + choices.pick(2), string)
            }
            _ => edit.set(&pointer, &value),
        };
    }
}
