//! The splitting of input into chunks. Its private module is included here, which saves the library a test binary of its own.
#[path = "../../src/pieces.rs"]
mod source;

#[test]
fn pieces_are_the_whole_and_none_is_empty() {
    let data: Vec<u8> = (0..200).collect();
    for seed in 0..=255 {
        let cut: Vec<_> = source::pieces(seed, &data).collect();
        assert!(cut.iter().all(|piece| !piece.is_empty()));
        assert_eq!(cut.concat(), data);
        assert!(cut.len() > 5, "it is cut at all");
    }
}
