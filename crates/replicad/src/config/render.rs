//! The commented file with every setting.

use std::fmt::Write as _;

use super::settings::SETTINGS;
use super::table::{Initial, Kind, SECTIONS, Setting};

const HEAD: &str = "\
# Configuration of one replicad node. Each setting is shown with its default value. A setting that is commented
# out has no default, and its value is an example.
#
# An environment variable REPLICAD_SECTION__KEY overrides this file, and `--set section.key=value` overrides both.
# For example: REPLICAD_LIMITS__MAX_KEY_BYTES=1000, or --set limits.max_key_bytes=1000.
#
# `replicad config --check FILE` validates a file and lists the guarantees that its settings weaken.
";

/// Returns the configuration file that `replicad config` prints. It lists every setting with its
/// meaning, unit, range and default. Loading the file gives the default settings.
pub fn default_file() -> String {
    let mut file = HEAD.to_owned();
    for (section, meaning) in SECTIONS {
        let _infallible = write!(file, "\n# {meaning}\n[{section}]\n");
        for setting in SETTINGS.as_slice() {
            if let Some(name) = setting.name_in(section) {
                render(setting, name, &mut file);
            }
        }
    }
    file
}

fn render(setting: &Setting, name: &str, file: &mut String) {
    file.push('\n');
    for line in setting.meaning {
        let _infallible = writeln!(file, "#{line}");
    }
    if !matches!(
        setting.kind,
        Kind::Boolean | Kind::Nodes | Kind::Path | Kind::Address
    ) {
        let range = setting.kind.allowed();
        let (first, rest) = range.split_at(1);
        let _infallible = writeln!(file, "# {}{rest}.", first.to_uppercase());
    }
    let (comment, value) = match setting.initial {
        Initial::Preset(value) => ("", value),
        Initial::Example(value) => ("# ", value),
    };
    for line in format!("{name} = {value}").lines() {
        let _infallible = writeln!(file, "{comment}{line}");
    }
}
