//! The commands in the manual work.
//!
//! Every `proconsul` command on every page, in a code block or in a sentence, must pass the argument parser. The code blocks of the
//! tour and of the guides are also run, in their order, against servers of the test's own.
mod coverage; // every page with runnable commands is followed, or listed with a reason
mod guide; // follows one page, and compares what its commands print
mod guides; // the pages that are followed
mod markdown; // code blocks and code spans of a page
mod parser; // checks each command against the argument parser
mod shell; // splits a code block into commands and words
mod terminal; // runs commands as a reader does, on ports that the operating system picks
mod tools; // the programs other than proconsul that the manual uses

/// The tour's watch with its own requests, as the blocking query that `--watch` repeats.
#[test]
fn the_tours_key_is_written_a_query_parks_and_wakes() {
    let blocks = markdown::Page::read("docs/tour.md").blocks;
    let calls = blocks.iter().flat_map(|block| shell::commands(&block.script)).flat_map(|command| command.programs);
    let calls: Vec<_> = calls.filter(|words| words.get(3).is_some_and(|method| method.starts_with("KVS."))).collect();
    let [write, watch, change] = &calls[..] else { panic!("three calls: {calls:?}") };
    assert_eq!([&write[3], &watch[3], &change[3]], ["KVS.Apply", "KVS.Get", "KVS.Apply"]);

    let server = crate::support::Running::dev();
    server.reply(&write[3], &write[5]);
    let seen = server.reply(&watch[3], &watch[5]);
    let mut waiting = server.park(seen["Entries"][0]["Key"].as_str().unwrap(), seen["Index"].as_u64().unwrap());
    server.put("other", "eA=="); // a write beside it wakes nobody
    assert!(waiting.try_wait().unwrap().is_none(), "it waits");
    server.reply(&change[3], &change[5]);
    proconsul_testkit::until_blocking("the change wakes the query", || waiting.try_wait().unwrap());
    let woken: serde_json::Value = serde_json::from_slice(&waiting.wait_with_output().unwrap().stdout).unwrap();
    let changed: serde_json::Value = serde_json::from_str(&change[5]).unwrap();
    assert_eq!(woken["Entries"][0]["Value"], changed["DirEnt"]["Value"]);
}

#[test]
fn the_readme_quotes_the_greeter_example_and_the_examples_stay_short() {
    let readme = markdown::text("README.md");
    let greeter = readme.split("```rust\n").nth(1).and_then(|rest| rest.split("```").next()).unwrap();
    let hello = markdown::text("crates/rpc/examples/hello.rs");
    assert!(greeter.contains("fn main") && hello.contains(greeter), "the example no longer has:\n{greeter}");
    assert!(hello.lines().count() <= 30);
    assert!(markdown::text("crates/rpc/examples/failover.rs").lines().count() <= 60);
}

/// Returns the commands in the code blocks of a page.
pub(crate) fn commands_of(page: &str) -> Vec<String> {
    let blocks = markdown::Page::read(page).blocks;
    blocks.iter().flat_map(|block| shell::commands(&block.script)).map(|command| command.text).collect()
}

/// Returns the text of a page.
pub(crate) fn text_of(page: &str) -> String {
    markdown::text(page)
}
