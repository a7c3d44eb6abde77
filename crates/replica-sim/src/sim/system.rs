//! The systems that are simulated.

/// The store that a simulation exercises. It selects the client workload and the guarantees to
/// check.
///
/// Each variant has a [letter](Self::letter), which the `simulate` example accepts as `--system`.
#[doc(alias = "store")]
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub enum System {
    /// The majority store (letter `A`): every node holds every key, and reads and writes use
    /// majority quorums.
    #[default]
    Majority,
    /// The timestamped store (letter `B`): clients supply the timestamps, and each key is stored on
    /// `K` of the `N` nodes.
    Timestamped,
    /// The causal store (letter `C`): keys are partitioned, and client sessions get causal
    /// consistency.
    Causal,
    /// The sibling store (letter `D`): concurrent writes to a key are all kept. The simulator runs
    /// the variant that uses the replication protocol, which repairs message loss.
    Siblings,
    /// The gossip store (letter `E`): writes spread between randomly chosen peers, without quorums.
    Gossip,
    /// A last-writer-wins store whose clients use the `Linearizable` consistency level (letter
    /// `L`).
    Linearizable,
}

impl System {
    /// All stores that the simulator can exercise.
    pub const ALL: [Self; 6] = [
        Self::Majority,
        Self::Timestamped,
        Self::Causal,
        Self::Siblings,
        Self::Gossip,
        Self::Linearizable,
    ];

    /// Returns the letter that identifies this store in reports and on the command line.
    pub const fn letter(self) -> char {
        match self {
            Self::Majority => 'A',
            Self::Timestamped => 'B',
            Self::Causal => 'C',
            Self::Siblings => 'D',
            Self::Gossip => 'E',
            Self::Linearizable => 'L',
        }
    }

    /// Returns the store that `letter` identifies, ignoring case, or `None` for an unknown letter.
    pub fn of_letter(letter: char) -> Option<Self> {
        let letter = letter.to_ascii_uppercase();
        Self::ALL.into_iter().find(|s| s.letter() == letter)
    }
}
