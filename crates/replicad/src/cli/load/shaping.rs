//! Splits and delays the commands of a load, without changing their result.

use crate::cli::rows::{Words, memory_of};

/// The most arguments in one piece of a collection. A larger piece could time out.
const PIECE_ARGUMENTS: usize = 4096;

/// The number of deadlines that are held back at most.
pub(super) const HELD_DEADLINES: usize = 256;

/// The most memory of a deadline command that is held back.
const HELD_COMMAND_BYTES: usize = 64 * 1024;

/// Splits an `SADD` or `HSET` into commands whose items total at most `max_bytes` each.
///
/// Returns any other command as it is.
pub(in crate::cli) fn pieces(words: Vec<&[u8]>, max_bytes: usize) -> Vec<Vec<&[u8]>> {
    let width = match (&words[0].to_ascii_uppercase()[..], words.len()) {
        (b"SADD", 3..) => 1,
        (b"HSET" | b"HMSET", length @ 4..) if length % 2 == 0 => 2,
        _ => return vec![words],
    };
    let (head, items) = words.split_at(2);
    let mut pieces = Vec::new();
    let mut piece = head.to_vec();
    let mut bytes = 0;
    for item in items.chunks(width) {
        let size: usize = item.iter().map(|word| word.len()).sum();
        let is_full = bytes + size > max_bytes || piece.len() >= PIECE_ARGUMENTS;
        if is_full && piece.len() > head.len() {
            pieces.push(std::mem::replace(&mut piece, head.to_vec()));
            bytes = 0;
        }
        piece.extend(item);
        bytes += size;
    }
    pieces.push(piece);
    pieces
}

/// Holds `PEXPIREAT` commands back behind the writes of other keys.
///
/// A node stops reading a connection until the write before a `PEXPIREAT` of the same key is done.
/// A load that alternated between the two would therefore write one key at a time.
#[derive(Default)]
pub(super) struct HeldDeadlines(Vec<(u64, Words)>);

impl HeldDeadlines {
    /// Takes the command of a line, and returns the commands that must be sent now, in order.
    pub(super) fn pass(&mut self, line: u64, words: Words) -> Vec<(u64, Words)> {
        let name = words[0].to_ascii_uppercase();
        let may_wait = name == b"PEXPIREAT" && memory_of(&words) <= HELD_COMMAND_BYTES;
        let has_one_key = matches!(
            &name[..],
            b"SET" | b"SADD" | b"HSET" | b"HMSET" | b"INCRBY" | b"INCR" | b"DECR"
        );
        let is_other_key = |(_, held): &(u64, Words)| held.get(1) != words.get(1);
        if has_one_key && self.0.iter().all(is_other_key) {
            return vec![(line, words)];
        }
        self.0.push((line, words));
        if may_wait && self.0.len() < HELD_DEADLINES {
            Vec::new()
        } else {
            self.release()
        }
    }

    /// Returns all commands that are held back.
    pub(super) fn release(&mut self) -> Vec<(u64, Words)> {
        std::mem::take(&mut self.0)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn split(line: &str, max_bytes: usize) -> Vec<String> {
        let words = line.split(' ').map(str::as_bytes).collect();
        let text = |piece: Vec<&[u8]>| piece.join(&b' ').escape_ascii().to_string();
        pieces(words, max_bytes).into_iter().map(text).collect()
    }

    #[test]
    fn collection_is_split_between_items_and_other_commands_are_not() {
        assert_eq!(
            split("sadd k a b ccc d", 2),
            ["sadd k a b", "sadd k ccc", "sadd k d"]
        );
        assert_eq!(split("HSET k a 1 b 2", 3), ["HSET k a 1", "HSET k b 2"]);
        for line in ["HSET k a 1 b", "SADD k", "SADD", "MSET a 1 b 2"] {
            assert_eq!(split(line, 1), [line]);
        }
        let many = format!("SADD k{}", " a".repeat(PIECE_ARGUMENTS));
        assert_eq!(split(&many, usize::MAX).len(), 2);
    }

    #[test]
    fn deadline_is_overtaken_only_by_writes_of_other_keys() {
        let script = "SET a 1,PEXPIREAT a 9,SADD b x,PEXPIREAT b 9,SADD b y,PEXPIREAT b 9,DEL c b";
        let mut held = HeldDeadlines::default();
        let lines = (1..).zip(script.split(','));
        let sent = lines
            .flat_map(|(line, text)| held.pass(line, text.split(' ').map(Vec::from).collect()));
        let sent: Vec<u64> = sent.map(|(line, _)| line).collect();
        assert_eq!(sent, [1, 3, 2, 4, 5, 6, 7]);
    }
}
