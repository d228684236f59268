//! Holds the guide to its program.
const PAGE: &str = include_str!("../../../../docs/develop/replicated.md");
const PROGRAM: &str = include_str!("../../src/main.rs");

/// The length that the guide promises.
const LINES_MAX: usize = 250;

fn code_lines(text: &str) -> impl Iterator<Item = &str> {
    text.lines().filter(|line| !line.is_empty() && !line.starts_with("//!"))
}

#[test]
fn the_rust_blocks_of_the_page_are_the_whole_program() {
    let blocks = PAGE.split("```").filter_map(|part| part.strip_prefix("rust"));
    assert_eq!(Vec::from_iter(blocks.flat_map(code_lines)), Vec::from_iter(code_lines(PROGRAM)));
    assert!(code_lines(PROGRAM).count() <= LINES_MAX);
}
