//! An empty library that CI selects beside each crate that it checks alone.
//!
//! A different set of `syn`'s features makes cargo compile every macro again, and then every package that uses one. The manifest turns on
//! the features that the whole workspace gives to `syn`, `libc` and aws-lc's build, so these are compiled once. It leaves alone the
//! packages whose missing features the checks are meant to find, such as tokio.
//!
//! It also gives `memchr` and `regex-automata` the same features in macros and in programs, so that both share one build of each.
