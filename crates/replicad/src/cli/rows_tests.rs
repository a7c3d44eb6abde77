use super::*;
use clap::Parser;
use flate2::{Compression, write::GzEncoder};
use std::io::{Cursor, Write};

#[derive(Parser)]
struct Arguments {
    file: std::path::PathBuf,
    #[command(flatten)]
    options: ReadOptions,
}

/// Returns one byte per read, as the slowest pipe does.
struct Trickle(Cursor<Vec<u8>>);

impl Read for Trickle {
    fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
        Read::take(&mut self.0, 1).read(buffer)
    }
}

/// Reads an input with a file name and flags. Returns one line of text per result.
fn read(arguments: &str, input: impl Read + Send + 'static) -> Vec<String> {
    let arguments = Arguments::parse_from(["load"].into_iter().chain(arguments.split(' ')));
    let text = |word: &Vec<u8>| match str::from_utf8(word) {
        Ok(text) => text.to_owned(),
        Err(_) => word.escape_ascii().to_string(),
    };
    let mut results = Vec::new();
    let outcome = Rows::open(input, &arguments.file, &arguments.options).and_then(|rows| {
        rows.read(|Row { line, content }| {
            results.push(match content {
                Content::Command(words) | Content::Counter(words) => match &words[..] {
                    [name, key, value] if name == b"SET" => {
                        format!("{}={}", text(key), text(value))
                    }
                    _ => words.iter().map(text).collect::<Vec<_>>().join("|"),
                },
                Content::Bad(reason) => format!("bad {line}: {reason}"),
                Content::Note(note) => format!("note {line}: {note}"),
            });
            Ok(())
        })
    });
    results.extend(outcome.err().map(|error| format!("error: {error}")));
    results
}

/// Checks the results of reading. An expected `start ... part` matches a result with that start
/// which also contains that part.
#[track_caller]
fn check(arguments: &str, input: impl AsRef<[u8]>, expected: &[&str]) {
    let results = read(arguments, Cursor::new(input.as_ref().to_vec()));
    let matches = |(result, expected): (&String, &&str)| match expected.split_once(" ... ") {
        Some((start, part)) => result.starts_with(start) && result.contains(part),
        None => result == expected,
    };
    assert!(
        results.len() == expected.len() && results.iter().zip(expected).all(matches),
        "{arguments}: {:.300}\n   found {results:?}\nexpected {expected:?}",
        input.as_ref().escape_ascii().to_string()
    );
}

#[track_caller]
fn check_all(cases: &[(&str, &str, &[&str])]) {
    for (arguments, input, expected) in cases {
        check(arguments, input, expected);
    }
}

fn gzip(bytes: &[u8]) -> Vec<u8> {
    let mut encoder = GzEncoder::new(Vec::new(), Compression::fast());
    encoder.write_all(bytes).expect("written");
    encoder.finish().expect("written")
}

fn utf16(text: &str, bytes: fn(u16) -> [u8; 2]) -> Vec<u8> {
    text.encode_utf16().flat_map(bytes).collect()
}

/// Encodes commands, which are separated by commas, in RESP.
fn resp(commands: &str) -> String {
    let mut output = bytes::BytesMut::new();
    for command in commands.split(',') {
        let words: Vec<&[u8]> = command.split(' ').map(str::as_bytes).collect();
        crate::client::encode(&words, &mut output);
    }
    String::from_utf8(output.to_vec()).expect("UTF-8")
}

const AB: &[&str] = &["a=1", "b=2"];

#[test]
fn every_text_format_is_read_in_every_encoding_line_end_and_compression() {
    let formats = [
        ("a.tsv", "a\t1\né😀\t2\n"),
        ("- --format tsv", "a\t1\né😀\t2"),
        ("a.csv", "a,1\né😀,2\n\n\n"),
        ("a.csv.gz", "sep=;\na;1\né😀;2\n"),
        (
            "a.jsonl",
            "{\"key\":\"a\",\"value\":\"1\"}\n{\"key\":\"é😀\",\"value\":2}\n \n",
        ),
        ("a.json", "{\n\"a\": 1,\n\"é😀\": 2\n}\n"),
        ("a.txt", "a\né😀\n\n"),
        ("- --format commands", "SET a 1\n\nSET é😀 2\n"),
    ];
    for (arguments, text) in formats {
        for end in ["\n", "\r\n", "\r"] {
            let text = text.replace('\n', end);
            let marked = format!("\u{feff}{text}");
            let little = utf16(&marked, u16::to_le_bytes);
            let big = utf16(&marked, u16::to_be_bytes);
            for bytes in [gzip(&little), little, big, marked.into(), text.into()] {
                check(arguments, &bytes, &["a=1", "é😀=2"]);
                assert_eq!(
                    read(arguments, Trickle(Cursor::new(bytes))),
                    ["a=1", "é😀=2"]
                );
            }
        }
    }
}

#[test]
fn text_in_another_encoding_needs_the_flag() {
    let latin1 = b"a\t1\ncaf\xe9\t\x80\n";
    check(
        "a.tsv",
        latin1,
        &["a=1", "error: line 2 is not valid UTF-8 ... --encoding"],
    );
    check("a.tsv --encoding latin1", latin1, &["a=1", "café=€"]);
    check("a.tsv --encoding binary", latin1, &["a=1", r"caf\xe9=\x80"]);
    check("a.tsv --encoding latin1", "\u{feff}é\t1", &["é=1"]);
    check("a.resp", b"SET caf\xe9 1\n", &["error: ... --encoding"]);
    for (text, key) in [("a\t1\r\nb\t2\r\n", "a=1"), ("ключ\t1\nb\t2", "ключ=1")] {
        let little = utf16(text, u16::to_le_bytes);
        check("a.tsv", &little, &["error: ... --encoding utf-16le"]);
        check("a.tsv --encoding utf-16le", &little, &[key, "b=2"]);
    }
    let big = utf16("a,1\nb,2\n", u16::to_be_bytes);
    check("a.csv", &big, &["error: ... --encoding utf-16be"]);
    check("a.csv --encoding utf-16be", &big, AB);
}

#[test]
fn damaged_or_binary_input_is_named() {
    let packed = gzip(b"a\t1\nb\t2\n");
    let mut flipped = packed.clone();
    flipped[packed.len() - 6] ^= 1;
    let mut tar = vec![0; 512];
    tar[257..262].copy_from_slice(b"ustar");
    let cases: [(&[u8], &str); 10] = [
        (&packed[..packed.len() - 9], "gzip data is truncated"),
        (&flipped, "gzip data is truncated or corrupt"),
        (b"\xff\xfea\0\t\0x", "not valid UTF-16LE"),
        (b"\xfe\xff\0a\0\t\xd8\0\0\n", "not valid UTF-16BE"),
        (b"\xff\xfe\0\0a\0\0\0", "UTF-32"),
        (
            b"REDIS0010\xfa\tredis-ver\x067.0.15\xfa\n",
            "Redis RDB file",
        ),
        (&gzip(b"REDIS0009\xfa\x01"), "aof-use-rdb-preamble no"),
        (b"PK\x03\x04\x14\0\xff\xff", "save the sheet as CSV"),
        (b"\x28\xb5\x2f\xfd\0", "decompress"),
        (&gzip(&tar), "tar archive"),
    ];
    for (bytes, cause) in cases {
        for name in ["a.tsv", "a.resp", "dump.rdb"] {
            check(name, bytes, &[&format!("error: ... {cause}")]);
        }
    }
}

#[test]
fn concatenated_files_are_read_as_one() {
    check("a.tsv.gz", [gzip(b"a\t1\n"), gzip(b"b\t2\n")].concat(), AB);
    let parts = "\u{feff}key,value\na,1\n\u{feff}key,value\nb,2\n";
    check(
        "a.csv",
        parts,
        &["note 1: ... header", "a=1", "note 3: ... header", "b=2"],
    );
}

#[test]
fn format_is_inferred_only_where_it_is_clear() {
    let row = r#"{"key":"a","value":"1"}"#;
    check_all(&[
        ("A.TSV.GZ", "a\t1\nb\t2\n", AB),
        ("a.ndjson", row, &["a=1"]),
        ("a.jsonl", &format!("[\n{row}\n]"), &["a=1"]),
        ("-", row, &["a=1"]),
        ("-", &resp("SET a 1"), &["a=1"]),
        ("a.txt --separator |", "a|1\nb|2\n", AB),
        (
            "a.txt",
            "a\r\n\nb c\nset\nx,y",
            &["a=1", "b c=3", "set=4", "x,y=5"],
        ),
        ("a.txt --format lines", "a\t1\n", &["a\t1=1"]),
        (
            "a.txt",
            "a\t1\nb\t2\n",
            &["error: ... --format tsv, or --format lines"],
        ),
        (
            "a.txt",
            "SET a 1\nset b 2\n",
            &["error: ... --format commands, or --format lines"],
        ),
        ("a.txt", "a;1\nb;2\n", &["error: ... --format csv, or"]),
        (
            "a.txt",
            "a\t1,5\n",
            &["error: ... --format tsv or --format csv, or"],
        ),
        ("a.txt", row, &["error: ... --format json, or"]),
        (
            "words",
            "a\nb\n",
            &["error: ... --format tsv, csv, jsonl, json or commands"],
        ),
        (
            "a.tsv --database 1",
            "a\t1\n",
            &["error: --database does not apply to the format tsv"],
        ),
        ("a.resp", "", &["note 1: the input is empty"]),
    ]);
}

#[test]
fn csv_separator_is_inferred_or_asked_for() {
    check_all(&[
        ("a.csv", "a,1\nb,2\n", AB),
        ("a.csv", "a;1\nb;2\n", AB),
        ("a.csv", "a\t1\nb\t2\n", AB),
        ("a.csv", "\"sep=|\"\r\na|1\r\nb|2\r\n", AB),
        ("a.csv", "\"a;\",\"1,\"\"x\"\";\"\n", &["a;=1,\"x\";"]),
        ("a.csv", "a;1,5\nb;2\n", &["a=1,5", "b=2"]),
        (
            "a.csv",
            "key;value\na;1,5\n",
            &["note 1: ... header", "a=1,5"],
        ),
        (
            "a.csv",
            "a;1,5\nb;2,5\n",
            &["error: the separator could be ',' or ';'; pass --separator"],
        ),
        ("a.csv --separator ;", "a;1,5\nb;2,5\n", &["a=1,5", "b=2,5"]),
        ("a.csv", "a\nb\n", &["error: ... --separator"]),
        (
            "a.csv",
            "a,1\nb,x, y\nc\n",
            &[
                "a=1",
                "bad 2: ... 3 columns instead of 2",
                "bad 3: ... no ','",
            ],
        ),
        ("a.csv", "a,base64:AA==\n", &["a=base64:AA=="]),
    ]);
}

#[test]
fn obvious_header_is_skipped_and_flags_decide_otherwise() {
    let note = "note 1: skipped the header; pass --no-header to load every row";
    check_all(&[
        ("a.tsv", "key\tvalue\na\t1\n", &[note, "a=1"]),
        ("a.csv", "\"KEY\", Value \na,1\n", &[note, "a=1"]),
        ("a.csv", "value,key\n1,a\n", &[note, "a=1"]),
        (
            "a.tsv",
            "Title\t\nMay\n\t\n\nKey\tValue\na\t1\n",
            &["note 5: ... lines above", "a=1"],
        ),
        (
            "a.tsv --no-header",
            "key\tvalue\na\t1\n",
            &["key=value", "a=1"],
        ),
        (
            "a.tsv --header",
            "Title\nname\tage\na\t1\n",
            &["note 2: ... header", "a=1"],
        ),
        (
            "a.csv --header",
            ",age\na,1\n",
            &["note 1: skipped the header", "a=1"],
        ),
        (
            "a.csv",
            "Date,May\nkey,value\na,1\n",
            &["error: line 2 ... --header"],
        ),
        (
            "a.csv --header",
            "Date,May\nkey,value\na,1\n",
            &["note 2: ... header", "a=1"],
        ),
        (
            "a.tsv",
            "key\tvalue\n",
            &["error: ... --header or --no-header"],
        ),
    ]);
}

#[test]
fn empty_rows_are_skipped_and_other_columns_are_reported() {
    let people = "id,name,city\n7,ada,x\n";
    check_all(&[
        (
            "a.tsv",
            "\t\na\t1\n\t\t\n  \n",
            &["a=1", "note 4: empty rows skipped up to here: 3"],
        ),
        (
            "a.csv",
            "a,1\n\"\", \n,2\n",
            &["a=1", "bad 3: the key is empty", "note 2: ... empty"],
        ),
        (
            "a.tsv",
            "a\t1\tx\nb\t2\ty\n",
            &["note 1: ... --value-column", "a=1", "b=2"],
        ),
        ("a.tsv", "a\t1\t\nb\t2\t\n", AB),
        (
            "a.tsv",
            "a\t1\t\"x\nb\t2\n",
            &["note 1: ... --value-column", "a=1", "b=2"],
        ),
        (
            "a.tsv --key-column 3 --value-column 1",
            "1\tx\ta\n2\tx\n",
            &["a=1", "bad 2: ... column 3"],
        ),
        (
            "a.csv --key-column Name --value-column id",
            people,
            &["note 1: ... header", "ada=7"],
        ),
        (
            "a.csv --key-column mail",
            people,
            &["error: ... no header with the column `mail`"],
        ),
        (
            "a.csv --no-header --key-column 2",
            people,
            &["error: column 2 would be both ... --value-column"],
        ),
    ]);
}

#[test]
fn quotes_and_base64_are_decoded_unless_literal() {
    let open = "a\t\"hello\nb\t2\nd\tbye\"\ne\t5\n";
    let json = "a\t\"x\"\nb\t{\"n\":\"v\"}\n";
    let title = "a\t\"Heat\" (1995)\n";
    check_all(&[
        (
            "a.tsv",
            open,
            &[
                "note 1: ... lines 1 to 3; pass --literal",
                "a=hello\nb\t2\nd\tbye",
                "e=5",
            ],
        ),
        (
            "a.tsv --literal",
            open,
            &["a=\"hello", "b=2", "d=bye\"", "e=5"],
        ),
        ("a.tsv", json, &["a=x", "b={\"n\":\"v\"}"]),
        ("a.tsv --literal", json, &["a=\"x\"", "b={\"n\":\"v\"}"]),
        (
            "a.tsv",
            title,
            &["bad 1: ... after its closing quote; pass --literal"],
        ),
        ("a.tsv --literal", title, &["a=\"Heat\" (1995)"]),
        (
            "a.tsv",
            "a\tbase64:SGVsbG8=\nb\tbase64:!\n",
            &["a=Hello", "bad 2: ... --literal"],
        ),
        (
            "a.tsv --literal",
            "a\tbase64:SGVsbG8=\n",
            &["a=base64:SGVsbG8="],
        ),
        (
            "a.tsv",
            "no tab\n\"tis\t3\nb\t4\n\"twas\t5\nc\t6\n",
            &[
                "bad 1: ... no tab",
                "bad 2: ... closing quote",
                "b=4",
                "bad 4: ... not closed",
                "c=6",
            ],
        ),
    ]);
}

#[test]
fn tsv_dump_that_resembles_other_input_is_read_unchanged() {
    let zeros = "\0".repeat(70_000);
    check("a.tsv", format!("ab\t{zeros}\n"), &[&format!("ab={zeros}")]);
    check_all(&[
        ("a.tsv", "\tv\n \t \na\t\n", &["=v", " = ", "a="]),
        ("a.tsv", "a\t1\nkey\tvalue\n", &["a=1", "key=value"]),
        ("a.tsv", "REDIS0010\t1\n", &["REDIS0010=1"]),
        ("a.tsv", "k\ta\0b\0c\0d\0e\0\n", &["k=a\0b\0c\0d\0e\0"]),
        ("a.tsv", "ab\0\tcd\0\n", &["ab\0=cd\0"]),
        (
            "a.tsv",
            "\"a\rb\"\t\"\r\n\n\u{feff}\"\"\"\n",
            &["note 1: ... spans", "a\rb=\r\n\n\u{feff}\""],
        ),
    ]);
}

#[test]
fn input_of_many_tiny_parts_is_refused_within_a_multiple_of_the_row_limit() {
    const LIMIT: usize = 256 * 1024;
    let many = |part: &str| part.repeat(LIMIT / part.len() - 20);
    for (name, input) in [
        ("a.tsv", format!("a\t\"{}", "\n".repeat(LIMIT + 1))),
        (
            "a.resp",
            format!("*{LIMIT}\r\n{}", "$0\r\n\r\n".repeat(LIMIT)),
        ),
        ("a.redis", format!("SADD{}", many(" a"))),
        ("a.redis", format!("MULTI\n{}", many("a\n"))),
        ("a.jsonl", format!(r#"{{{}"key":1}}"#, many(r#""":0,"#))),
    ] {
        let arguments = format!("{name} --max-line-bytes {LIMIT}");
        let input = Cursor::new(input);
        let mut results = Vec::new();
        let heap = allocation_counter::measure(|| results = read(&arguments, input));
        assert!(heap.bytes_max < 20 * LIMIT as u64, "{name}: {heap:?}");
        assert!(
            results[0].contains("--max-line-bytes"),
            "{name}: {:.99}",
            results[0]
        );
    }
}

#[test]
fn lines_after_an_unclosed_quote_keep_their_order_and_numbers() {
    let input = format!("\"a\r\n\nb\t2\rc\n{}\nd\n", "x".repeat(31));
    let expected = [
        "bad 1: ... not closed",
        "b=2",
        "bad 4: ... no tab",
        "bad 5: ... limit",
        "bad 6: ... no tab",
    ];
    check("a.tsv --max-line-bytes 30", input, &expected);
}

#[test]
fn size_limits_bound_every_format() {
    let long = "x".repeat(100);
    let cause = "limit of 30 bytes (--max-line-bytes)";
    let bad = format!("bad 2: ... {cause}");
    let error = format!("error: ... {cause}");
    let unclosed = format!("\"open\t0\n{}", "k\t123456789\n".repeat(3));
    let row = "k=123456789";
    check_all(&[
        (
            "a.tsv --max-line-bytes 30",
            &format!("a\t1\n{long}\nb\t2\n"),
            &["a=1", &bad, "b=2"],
        ),
        (
            "a.tsv --max-line-bytes 30",
            &unclosed,
            &["bad 1: ... within 30 bytes", row, row, row],
        ),
        (
            "a.json --max-line-bytes 30",
            &format!("{{\"a\":1,\"b\":\"{long}\"}}"),
            &["a=1", &error],
        ),
        (
            "a.resp --max-line-bytes 30",
            &resp(&format!("SET a {long}")),
            &[&error],
        ),
        (
            "a.resp --max-line-bytes 30",
            &format!("MULTI\n{}", "SET a 1\n".repeat(9)),
            &[&error],
        ),
        (
            "a.tsv --value-column 99999",
            &"a\t".repeat(20_000),
            &["bad 1: ... 16384 columns"],
        ),
    ]);
}

#[test]
fn json_values_that_are_not_strings_keep_their_text() {
    for (line, expected) in [
        (r#"{"key":"a","value":1.10}"#, "a=1.10"),
        (r#"{"key":7,"value":{"x": 1}}"#, r#"7={"x": 1}"#),
        (r#"{"key":"a","value":null}"#, "a=null"),
        (
            r#"{"key":"a","value":12345678901234567890123}"#,
            "a=12345678901234567890123",
        ),
        (
            r#"{"key_base64":"AA==","key":null,"value":"\u00e9"}"#,
            "\0=é",
        ),
        (
            r#"{"key": "a""#,
            "bad 1: EOF while parsing an object at column 11",
        ),
        (
            r#"{"key":"a"}"#,
            "bad 1: missing field `value` (or `value_base64`)",
        ),
        (
            r#"{"key":null,"value":1}"#,
            "bad 1: the key is neither a string nor a number",
        ),
        (
            r#"{"key":"a","key":"b","value":1}"#,
            "bad 1: duplicate field `key`",
        ),
        (
            r#"{"key_base64":"!","value":""}"#,
            "bad 1: ... is not base64",
        ),
        (
            r#"{"key":"a","key_base64":"AA==","value":""}"#,
            "bad 1: ... only one of",
        ),
        (
            r#"{"key":"a","value":1} x"#,
            "bad 1: ... trailing characters",
        ),
        ("[]", "bad 1: the row is not a JSON object"),
    ] {
        check("- --format jsonl", line, &[expected]);
    }
}

#[test]
fn json_documents_are_arrays_maps_or_sequences() {
    let a = r#"{"key":"a","value":"1"}"#;
    let b = "{\n\"value\": 2,\n\"key\": \"b\"\n}";
    let large = "x".repeat(70_000);
    let large_row = format!(r#"{{"key":"a","value":"{large}"}}"#);
    check_all(&[
        ("a.json", &format!("[{a},{b}]\n"), AB),
        ("a.json", &format!("{a}\n{b}\n"), AB),
        ("a.json", r#"{"a":"1","b":2}"#, AB),
        ("a.json", r#"{"key":"1"}"#, &["key=1"]),
        ("a.json", "[]", &[]),
        ("a.json", &large_row, &[&format!("a={large}")]),
        (
            "a.json",
            &format!("[{b},\n{{\n}},7\n]"),
            &["b=2", "bad 5: ... missing", "bad 6: ... object"],
        ),
        (
            "a.json",
            "{\"id\":1}\n{\"id\":2}\n",
            &["bad 1: ... missing", "bad 2: ... missing"],
        ),
        (
            "a.json --key-column id --value-column n",
            r#"[{"id":7,"n":"x","z":0}]"#,
            &["7=x"],
        ),
        (
            "a.jsonl",
            r#"{"key":"a","value":"1","ttl":60}"#,
            &["note 1: ... \"ttl\"", "a=1"],
        ),
        (
            "a.json",
            &format!("[{a},"),
            &["a=1", "error: invalid JSON ... EOF"],
        ),
        ("a.json", "[] []", &["error: invalid JSON ... trailing"]),
        (
            "a.json",
            "7",
            &["error: ... expected an array or an object"],
        ),
    ]);
}

#[test]
fn commands_are_read_in_resp_or_one_per_line() {
    check(
        "a.resp",
        b"*2\r\n$4\r\nINCR\r\n$3\r\n\r\n\xff\r\n",
        &[r"INCR|\r\n\xff"],
    );
    check_all(&[
        (
            "a.resp",
            &format!("\u{feff}{}\r\n", resp("SET a 1,SET b 2")),
            AB,
        ),
        (
            "a.aof",
            &format!("#TS:1\r\n{}#TS:2\r\n{}", resp("SET a 1"), resp("SET b 2")),
            AB,
        ),
        (
            "a.txt --format commands",
            "# note\nSET a 1\n  SET\tb  2 \n",
            AB,
        ),
        (
            "a.resp",
            r#"SADD s "a b\n\x41\"" 'it\'s\n' """#,
            &["SADD|s|a b\nA\"|it's\\n|"],
        ),
        (
            "a.resp",
            "SET a \"1\nSET a \"1\"x\nSET b 2",
            &["bad 1: ... quote", "bad 2: ... quote", "b=2"],
        ),
        (
            "a.resp",
            "*0\r\n",
            &["error: command 1: the command is an empty array"],
        ),
        (
            "a.resp",
            "*1\n",
            &["error: command 1: ... LF instead of CRLF"],
        ),
        (
            "a.resp",
            "*1\r\n$-1\r\n",
            &["error: command 1: expected a RESP array of bulk strings"],
        ),
        (
            "a.resp",
            "*1\r\n$1\r\nabc",
            &["error: command 1: ... declared length"],
        ),
        (
            "a.resp",
            "*1\r\n$5\r\nab",
            &["error: command 1: ... incomplete"],
        ),
        (
            "a.resp",
            &(resp("SET a 1") + "DEL a\r\n"),
            &["a=1", "error: command 2: ... RESP array"],
        ),
    ]);
}

#[test]
fn only_one_database_and_only_committed_transactions_are_read() {
    let two = resp("SELECT 0,SET a db0,select 1,SET a db1");
    let skipped = "note 4: commands for other databases skipped: 1";
    check_all(&[
        (
            "a.aof",
            &two,
            &["a=db0", "error: command 3: SELECT 1 ... --database"],
        ),
        ("a.aof --database 0", &two, &["a=db0", skipped]),
        ("a.aof --database 1", &two, &["a=db1", skipped]),
        (
            "a.aof",
            "SELECT x\nSET a 1\n",
            &["error: command 1: SELECT needs a database number"],
        ),
        (
            "a.aof",
            &resp("MULTI,SET a 1,EXEC,SET b 2"),
            &["a=1", "note 3: ... not atomically", "b=2"],
        ),
        ("a.aof", &resp("multi,SET a 1,discard,SET b 2"), &["b=2"]),
        (
            "a.aof",
            &resp("MULTI,SET a 1"),
            &["error: ... MULTI has no EXEC"],
        ),
    ]);
}

#[test]
fn dump_markers_must_pair_up_and_match_the_count() {
    let begin = "ECHO 'replicad dump begins'\n";
    let set = "SET a 1\n";
    let end = "ECHO 'replicad dump ends; commands: 1'\n";
    check_all(&[
        (
            "a.resp",
            &[begin, set, end, begin, set, end].concat(),
            &["a=1", "a=1"],
        ),
        (
            "a.resp",
            &[begin, set].concat(),
            &["a=1", "error: ... end marker is missing"],
        ),
        (
            "a.resp",
            &[begin, begin, set, end].concat(),
            &["error: ... end marker is missing"],
        ),
        (
            "a.resp",
            &[set, end].concat(),
            &["a=1", "error: ... beginning is missing"],
        ),
        (
            "a.resp",
            &[begin, end].concat(),
            &["error: ... written with 1 commands, but has 0"],
        ),
        ("a.resp", "ECHO hello\n", &["ECHO|hello"]),
    ]);
}

#[test]
fn json_rows_carry_deadlines_and_hashes() {
    let hash = r#""fields":[{"key":"f","value":1},{"key_base64":"/w==","value":""}]"#;
    let hset = r"HSET|h|f|1|\xff|";
    check_all(&[
        (
            "a.jsonl",
            r#"{"key":"a","value":"1","pxat":5}"#,
            &["SET|a|1|PXAT|5"],
        ),
        (
            "a.jsonl",
            r#"{"key":"a","value":"1","pxat":null}"#,
            &["a=1"],
        ),
        ("a.json", &format!(r#"{{"key":"h",{hash}}}"#), &[hset]),
        (
            "a.jsonl",
            &format!(r#"{{"key":"h",{hash},"pxat":5}}"#),
            &[hset, "PEXPIREAT|h|5"],
        ),
    ]);
}

#[test]
fn json_deadline_may_be_any_spelling_of_a_whole_number() {
    for deadline in ["1900000000000.0", "1.9e12", "1.9E+12"] {
        let row = format!(r#"{{"key":"a","value":"1","pxat":{deadline}}}"#);
        check("a.jsonl", row, &["SET|a|1|PXAT|1900000000000"]);
    }
}

#[test]
fn json_row_with_an_invalid_deadline_or_hash_is_bad() {
    for deadline in ["0", "-1", "1.5", "\"5\"", "99999999999999999999"] {
        let row = format!(r#"{{"key":"a","value":"1","pxat":{deadline}}}"#);
        check("a.jsonl", row, &["bad 1: field `pxat` ... milliseconds"]);
    }
    check_all(&[
        (
            "a.jsonl",
            r#"{"key":"h","fields":[{"key":"f"}],"pxat":5}"#,
            &["bad 1: in `fields`: ... missing field `value`"],
        ),
        (
            "a.jsonl",
            r#"{"key":"h","fields":"f"}"#,
            &["bad 1: missing ... `value`"],
        ),
    ]);
}

#[test]
fn json_fields_of_a_dump_are_ordinary_beside_a_value_or_a_named_column() {
    check_all(&[
        (
            "a.jsonl",
            r#"{"key":"a","value":"1","fields":[]}"#,
            &["note 1: ... ignoring others such as \"fields\"", "a=1"],
        ),
        (
            "a.jsonl --key-column key --value-column pxat",
            r#"{"key":"a","pxat":5}"#,
            &["a=5"],
        ),
    ]);
}

#[test]
fn space_after_each_separator_is_skipped_if_most_rows_have_it() {
    let header = "note 1: skipped the header ... ";
    let spaces = "note 1: skipped the spaces ... --literal";
    check_all(&[
        (
            "a.csv",
            "key, value\na, 1\nb,   \"2,3\"\nc, \" 4\"\n",
            &[spaces, header, "a=1", "b=2,3", "c= 4"],
        ),
        ("a.csv", "a; 1\n\nb; 2\n", &[spaces, "a=1", "b=2"]),
        ("a.csv", "a, 1\nb,2\nc, 3\n", &[spaces, "a=1", "b=2", "c=3"]),
        ("a.csv --literal", "a, 1\nb, 2\n", &["a= 1", "b= 2"]),
        ("a.csv", "a, 1\nb,2\n", &["a= 1", "b=2"]),
        ("a.csv", "key,value\na, 1\n", &[header, "a= 1"]),
        ("a.tsv", "a\t 1\n", &["a= 1"]),
    ]);
}

#[test]
fn likely_header_needs_a_flag() {
    let refused = &["error: line 1 ... --header or --no-header"][..];
    check_all(&[
        ("a.csv", "id,name\n7,Ada\n", refused),
        ("a.csv", "Customer ID;Town\nx7;Bath\n", refused),
        ("a.csv", "fruit,stock\nfig,3\npear,4.5\n", refused),
        ("a.tsv", "id\tname\n7\tAda\n", refused),
        ("a.csv --no-header", "id,name\n", &["id=name"]),
        ("a.csv", "fig,red\npear,green\n", &["fig=red", "pear=green"]),
        ("a.csv", "id,7\nname,Ada\n", &["id=7", "name=Ada"]),
        // This may be a dump.
        ("a.tsv", "name\tAda\n", &["name=Ada"]),
    ]);
}
