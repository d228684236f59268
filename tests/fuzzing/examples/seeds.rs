//! Prints the seed corpora of gossip, Raft and outside programs: a target, a file name and the content in hex on each line. `cargo xtask fuzz --seeds`
//! writes them to `tests/fuzz/corpus`.
use proconsul_fuzzing::{Seed, gossip_seeds, outside_seeds, raft_seeds};

fn main() {
    for Seed { target, name, input } in gossip_seeds().into_iter().chain(raft_seeds()).chain(outside_seeds()) {
        let hex: String = input.iter().map(|byte| format!("{byte:02x}")).collect();
        println!("{target} {name} {hex}");
    }
}
