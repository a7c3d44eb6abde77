//! Text for a terminal: aligned columns, and text that other nodes or files supply.

use std::fmt::Write;

/// Aligns the cells in columns, and returns one line per row.
pub(super) fn columns<const N: usize>(
    head: [&str; N],
    rows: impl IntoIterator<Item = [String; N]>,
) -> String {
    let rows = [head.map(str::to_owned)].into_iter().chain(rows);
    let rows: Vec<_> = rows.map(|row| row.map(|cell| escaped(&cell))).collect();
    let mut widths = [0; N];
    for row in &rows {
        for (width, cell) in widths.iter_mut().zip(row) {
            *width = (*width).max(cell.chars().count());
        }
    }
    let mut text = String::new();
    for row in &rows {
        let mut line = String::new();
        for (cell, &width) in row.iter().zip(&widths) {
            line.push_str(cell);
            line.push_str(&" ".repeat(width + 2 - cell.chars().count()));
        }
        let _ = writeln!(text, "{}", line.trim_end());
    }
    text
}

/// Escapes the characters that a terminal would obey: control characters, line separators and
/// changes of text direction.
pub(super) fn escaped(text: &str) -> String {
    let mut shown = String::with_capacity(text.len());
    for character in text.chars() {
        let is_format = matches!(character, '\u{2028}'..='\u{202e}' | '\u{2066}'..='\u{2069}');
        if character.is_control() || is_format {
            shown.extend(character.escape_default());
        } else {
            shown.push(character);
        }
    }
    shown
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn control_characters_in_a_cell_are_escaped_before_the_columns_are_aligned() {
        let rows = [["é\x1b[2J\n\u{202e}", "1"], ["b", "2"]].map(|row| row.map(str::to_owned));
        let expected =
            "ZONE                  N\né\\u{1b}[2J\\n\\u{202e}  1\nb                     2\n";
        assert_eq!(columns(["ZONE", "N"], rows), expected);
    }
}
