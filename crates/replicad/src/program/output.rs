//! Lines on standard output.

use std::fmt::Display;
use std::io::{self, ErrorKind, Write};

/// Writes a line. Whoever has closed the other end of the pipe, as `head` does, has seen enough.
///
/// # Errors
/// If it cannot be written for another reason, as on a full disk.
pub(crate) fn say(line: impl Display) -> io::Result<()> {
    say_to(io::stdout(), line)
}

fn say_to(mut output: impl Write, line: impl Display) -> io::Result<()> {
    match writeln!(output, "{line}").and_then(|()| output.flush()) {
        Err(error) if error.kind() != ErrorKind::BrokenPipe => Err(error),
        _ => Ok(()),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    struct Failing(ErrorKind);

    impl Write for Failing {
        fn write(&mut self, _: &[u8]) -> io::Result<usize> {
            Err(self.0.into())
        }

        fn flush(&mut self) -> io::Result<()> {
            Ok(())
        }
    }

    #[test]
    fn a_reader_that_has_gone_is_no_error_and_a_full_disk_is() {
        assert!(say_to(Failing(ErrorKind::BrokenPipe), "a line").is_ok());
        let full = say_to(Failing(ErrorKind::StorageFull), "a line");
        assert_eq!(full.map_err(|e| e.kind()), Err(ErrorKind::StorageFull));
        let mut written = Vec::new();
        assert!(say_to(&mut written, "a line").is_ok());
        assert_eq!(written, b"a line\n");
    }
}
