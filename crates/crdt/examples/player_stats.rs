//! A struct of lattices for each key of a map, with a test of its merge.
//!
//! Run with `cargo run -p crdt --example player_stats`.

use crdt::counter::{CounterOverflow, GCounter};
use crdt::lattice::{MapOf, Max, Min};
use crdt::laws::Harness;
use crdt::{Float, Lattice, ReplicaId};

#[derive(Debug, Clone, Default, PartialEq, Eq, Lattice)]
struct Stats {
    games: GCounter,
    best_score: Max<u32>,
    fastest_seconds: Min<Float>,
}

type Board = MapOf<String, Stats>;
/// The player, the score and the seconds.
type Game = (String, u32, f64);

/// Records a game, and returns the delta for the other replicas.
fn record(board: &mut Board, replica: ReplicaId, game: Game) -> Result<Board, CounterOverflow> {
    let (player, score, seconds) = game;
    board.try_change(player, |stats| {
        stats.games.increment(replica, 1)?;
        _ = stats.best_score.raise(score);
        _ = stats.fastest_seconds.lower(Float(seconds));
        Ok(())
    })
}

fn main() -> Result<(), Box<dyn std::error::Error>> {
    let [mut east, mut west] = [Board::new(), Board::new()];
    let delta = record(&mut east, ReplicaId(1), ("ada".into(), 70, 9.5))?;
    record(&mut west, ReplicaId(2), ("ada".into(), 50, 8.0))?;
    west.join(&delta);
    let stats = west.get("ada").ok_or("Ada has played")?;
    assert_eq!(
        (stats.games.value(), stats.best_score.get()),
        (2, Some(&70))
    );

    // In a program, this is a test. The states stay small, so short large runs are enough.
    let harness = Harness::<Board, Game>::for_lattice(|board, event| {
        record(board, event.replica(), event.op.clone()).expect("few games");
    });
    Ok(harness.large_runs(40).check()?)
}
