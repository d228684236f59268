//! Heap memory of a regular expression, beside the `regex` crate (`goregex.rs` has the reasons):
//! `cargo bench --profile dev -p proconsul-bexpr --bench against_regex`.
#![allow(clippy::unwrap_used)]

use std::alloc::System;

use proconsul_bexpr::GoRegex;
use regex::Regex;
use stats_alloc::{INSTRUMENTED_SYSTEM, Region, StatsAlloc};

#[global_allocator]
static COUNTED: &StatsAlloc<System> = &INSTRUMENTED_SYSTEM;

/// Patterns that mean the same to both: ordinary ones, one that compiles to much, and one whose automaton grows while it searches.
const PATTERNS: [&str; 5] = ["web", "^web-[0-9]+$", "^geo-db-(.*?)-([^-]+?)$", r"\pL{40}", "[01]*1[01]{20}2"];

fn main() {
    // Names of services, and the binary digits of many numbers.
    let digits: String = (0..2000).map(|number| format!("{number:b}")).collect();
    let texts = ["web-12", "geo-db-customers-primary", &digits];
    println!("{:26} {:>28} {:>29}", "", "bytes held after searches", "allocations to compile");
    println!("{:26} {1:>9} {2:>9} {3:>8}  {1:>9} {2:>9} {3:>8}", "pattern", "proconsul", "regex", "ratio");
    for pattern in PATTERNS {
        let (our_matches, ours) = measure(|| GoRegex::new(pattern.as_bytes()).unwrap(), GoRegex::is_match, texts);
        let (their_matches, theirs) = measure(|| Regex::new(pattern).unwrap(), Regex::is_match, texts);
        assert_eq!(our_matches, their_matches, "{pattern}");
        print!("{pattern:26}");
        for (ours, theirs) in ours.into_iter().zip(theirs) {
            print!(" {ours:9} {theirs:9} {:8.4} ", ours as f64 / theirs as f64);
        }
        println!();
    }
}

/// Returns which texts match; then the bytes that the pattern holds after these searches, and the allocations that compiled it.
fn measure<R>(compile: impl Fn() -> R, is_match: fn(&R, &str) -> bool, texts: [&str; 3]) -> ([bool; 3], [usize; 2]) {
    // Tables that all patterns share are built once.
    drop(compile());
    let region = Region::new(COUNTED);
    let compiled = compile();
    let allocations = region.change().allocations;
    let matches = texts.map(|text| is_match(&compiled, text));
    let change = region.change();
    (matches, [change.bytes_allocated - change.bytes_deallocated, allocations])
}
