//! The code of the guide. It needs an agent, so rustdoc only compiles it; the files that run here are copies, which a test compares.
mod connector;
mod discovery;
mod in_the_mesh;
mod own_protocol;
mod peer_address;
mod rest;
mod timeout;

#[test]
fn every_block_of_the_guide_is_run() {
    let files = [
        include_str!("guide/rest.rs"),
        include_str!("guide/peer_address.rs"),
        include_str!("guide/in_the_mesh.rs"),
        include_str!("guide/discovery.rs"),
        include_str!("guide/own_protocol.rs"),
        include_str!("guide/connector.rs"),
        include_str!("guide/timeout.rs"),
    ];
    let blocks = include_str!("../../guide.md").split("```").skip(1).step_by(2);
    let blocks: Vec<_> = blocks.filter(|block| block.starts_with("rust")).collect();
    assert_eq!(blocks.len(), files.len());
    for (block, file) in blocks.into_iter().zip(files) {
        assert!(file.contains(block.trim_start_matches("rust\n")), "{block}");
    }
}
