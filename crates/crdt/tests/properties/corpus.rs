//! Replays the committed corpora of the fuzz targets through the same functions.

#[path = "../../../../fuzz/replay.rs"]
mod replay;

use replay::replay;

/// Decoded states of any origin join without a panic, in any order, and keep I1.
#[test]
fn the_corpus_of_join_decoded_finds_nothing() {
    replay("join_decoded", crdt_model::join_decoded);
}

/// Scripts that the fuzzer found agree with the model after every step.
#[test]
fn the_corpus_of_map_script_finds_nothing() {
    replay("map_script", crdt_model::map_script);
}

/// Scripts that the fuzzer found break no law of any type.
#[test]
fn the_corpus_of_laws_finds_nothing() {
    replay("laws", crdt_model::laws);
}

/// Scripts that the fuzzer found for the law kit break no law of a sound type.
#[test]
fn the_corpus_of_own_type_finds_nothing() {
    replay("own_type", crdt_model::own_type);
}

/// Causal objects of any origin keep I1, come back as they went, and obey the laws where they agree.
#[test]
fn the_corpus_of_causal_decoded_finds_nothing() {
    replay("causal_decoded", crdt_model::causal_decoded);
}

/// Lattices of any origin obey the laws.
#[test]
fn the_corpus_of_plain_decoded_finds_nothing() {
    replay("plain_decoded", crdt_model::plain_decoded);
}

/// Causal objects show what a model shows that keeps every change.
#[test]
fn the_corpus_of_causal_script_finds_nothing() {
    replay("causal_script", crdt_model::causal_script);
}

/// Envelopes and packets of any origin are refused, or come back as they went.
#[test]
fn the_corpus_of_envelope_finds_nothing() {
    replay("envelope", crdt_model::envelope);
}

/// Clocks, reports, horizons and closed writers keep their word on states of any origin.
#[test]
fn the_corpus_of_upkeep_finds_nothing() {
    replay("upkeep", crdt_model::upkeep);
}

/// Replicas of an `LwwMap` drop no write and bring back no removed key.
#[test]
fn the_corpus_of_purging_finds_nothing() {
    replay("purging", |bytes| _ = crdt_model::purging(bytes));
}

/// Text, lists, JSON and derived structs obey the laws, and damaged bytes cause no panic.
#[test]
fn the_corpus_of_application_finds_nothing() {
    replay("application", crdt_model::application);
}

/// A device's stream takes no more of a node's heap than the memory limit allows.
#[test]
fn the_corpus_of_sync_server_finds_nothing() {
    replay("sync_server", crdt_model::sync_server);
}
