use super::*;

fn rows(format: RowFormat, text: impl AsRef<[u8]>) -> Vec<Row> {
    limited(format, text, 1000)
}

fn limited(format: RowFormat, text: impl AsRef<[u8]>, max_line_bytes: usize) -> Vec<Row> {
    // A small buffer, so that lines cross its end.
    let input = io::BufReader::with_capacity(7, text.as_ref());
    let mut rows = Rows::new(input, format, max_line_bytes);
    std::iter::from_fn(|| rows.next().expect("memory can be read")).collect()
}

/// Line and content of each row, the content as `key=value` or the reason.
fn shown(rows: &[Row]) -> Vec<(u64, String)> {
    let text = |bytes: &Vec<u8>| String::from_utf8_lossy(bytes).into_owned();
    rows.iter()
        .map(|row| match &row.content {
            Ok(words) => {
                assert_eq!(words[0], b"SET");
                (row.line, format!("{}={}", text(&words[1]), text(&words[2])))
            }
            Err(reason) => (row.line, reason.clone()),
        })
        .collect()
}

fn expect(rows: &[Row], expected: &[(u64, &str)]) {
    let expected: Vec<_> = expected
        .iter()
        .map(|&(line, text)| (line, text.to_owned()))
        .collect();
    assert_eq!(shown(rows), expected);
}

#[test]
fn lines_are_numbered_with_blank_ones() {
    let rows = rows(RowFormat::Lines, "\u{feff}a\r\n\nb c\nlast");
    expect(&rows, &[(1, "a=1"), (3, "b c=3"), (4, "last=4")]);
    assert_eq!(
        rows.iter().map(|row| row.end).collect::<Vec<_>>(),
        [6, 11, 15]
    );
}

#[test]
fn bad_tsv_rows_are_named_by_line_and_the_rest_is_read() {
    let text = "a\t1\nno tab\n\"x\ty\"\t2\r\n\n\"tis\t3\nb\t4\n\"twas\t5\nc\t6\n";
    let unclosed = "the quoted key has text after its closing quote";
    expect(
        &rows(RowFormat::Tsv, text),
        &[
            (1, "a=1"),
            (2, "the row has no tab between key and value"),
            (3, "x\ty=2"),
            (5, unclosed),
            (6, "b=4"),
            (7, "a field starts with a quote that is not closed"),
            (8, "c=6"),
        ],
    );
}

#[test]
fn a_quoted_field_over_several_lines_is_one_row() {
    let rows = rows(RowFormat::Tsv, "a\t\"1\n2\n\n3\"\nb\t4\n");
    expect(&rows, &[(1, "a=1\n2\n\n3"), (5, "b=4")]);
    assert_eq!(rows[0].end, 11);
}

#[test]
fn a_quote_that_is_not_closed_costs_one_row() {
    let mut text = "\"open\t0\n".to_owned();
    for line in 1..1000 {
        text.push_str(&format!("k{line}\tv\n"));
    }
    let rows = limited(RowFormat::Tsv, &text, 100);
    assert_eq!(rows.len(), 1000);
    assert!(rows[0].content.is_err());
    assert!(rows[1..].iter().all(|row| row.content.is_ok()));
    assert!(rows.iter().zip(1..).all(|(row, line)| row.line == line));
}

#[test]
fn an_overlong_line_is_bad_and_not_kept() {
    let text = ["a\t1\n", &"x".repeat(10_000), "\nb\t2\n"].concat();
    expect(
        &limited(RowFormat::Tsv, text, 50),
        &[
            (1, "a=1"),
            (
                2,
                "the line exceeds the limit of 50 bytes (--max-line-bytes)",
            ),
            (3, "b=2"),
        ],
    );
}

#[test]
fn json_rows_say_what_is_wrong_with_them() {
    let text = concat!(
        "{\"key\": \"a\", \"value\": \"1\", \"more\": [1]}\n",
        "{\"key\": \"a\"\n",
        "{\"key\": \"a\"}\n",
        "{\"key\": \"a\", \"value\": 1}\n",
        "{\"key_base64\": \"AA==\", \"value\": \"\\u00e9\"}\n",
        "{\"key_base64\": \"!\", \"value\": \"\"}\n",
        "{\"key\": \"a\", \"key_base64\": \"AA==\", \"value\": \"\"}\n",
        "[]\n",
    );
    expect(
        &rows(RowFormat::Jsonl, text),
        &[
            (1, "a=1"),
            (2, "EOF while parsing an object at column 11"),
            (3, "missing field `value` (or `value_base64`)"),
            (
                4,
                "invalid type: integer `1`, expected a string at column 23",
            ),
            (5, "\0=é"),
            (
                6,
                "field `key_base64` is not base64: Invalid symbol 33, offset 0.",
            ),
            (7, "only one of `key` and `key_base64` is allowed"),
            (8, "the line is not a JSON object"),
        ],
    );
}

#[test]
fn commands_are_read_as_clients_send_them_up_to_what_is_none() {
    let text = b"*2\r\n$4\r\nINCR\r\n$2\r\n\r\n\r\n*1\r\n$0\r\n\r\n";
    let read = rows(RowFormat::Commands, text);
    let words = [vec![b"INCR".to_vec(), b"\r\n".to_vec()], vec![vec![]]];
    let ends = [22, 32];
    for (at, row) in read.into_iter().enumerate() {
        assert_eq!((row.line, row.end), (at as u64 + 1, ends[at]));
        assert_eq!(row.content.as_ref(), Ok(&words[at]));
    }
    for (text, reason) in [
        (
            "SET a b\r\n",
            "command 1: expected a RESP array of bulk strings",
        ),
        ("*0\r\n", "command 1: the command is an empty array"),
        ("*1\n", "command 1: expected a RESP array of bulk strings"),
        (
            "*1\r\n$-1\r\n",
            "command 1: expected a RESP array of bulk strings",
        ),
        (
            "*1\r\n$1\r\nabc",
            "command 1: an argument does not end with CRLF at its declared length",
        ),
        (
            "*1\r\n$1001\r\n",
            "command 1: the command exceeds the limit of 1000 bytes (--max-line-bytes)",
        ),
        ("*1\r\n$5\r\nab", "failed to fill whole buffer"),
    ] {
        let mut rows = Rows::new(text.as_bytes(), RowFormat::Commands, 1000);
        let error = rows.next().expect_err("it is none");
        assert_eq!(error.to_string(), reason, "{text}");
    }
}

#[test]
fn the_format_is_guessed_by_the_ending() {
    for (name, format) in [
        ("a.tsv", Some(RowFormat::Tsv)),
        ("a.JSONL", Some(RowFormat::Jsonl)),
        ("a.ndjson", Some(RowFormat::Jsonl)),
        ("words.txt", Some(RowFormat::Lines)),
        ("dump.resp", Some(RowFormat::Commands)),
        ("words", None),
        ("a.csv", None),
    ] {
        assert_eq!(RowFormat::of_path(Path::new(name)), format, "{name}");
    }
}
