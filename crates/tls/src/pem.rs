//! Parses PEM texts as Go does: labelled blocks among other text. A broken block is skipped, and the first reason is kept.
//!
//! The crates `pem` and `rustls-pki-types` are not used, because they lose a valid block that follows a block without
//! an END line. Go reads that valid block.
use base64::{
    Engine,
    alphabet::STANDARD,
    engine::{GeneralPurpose, GeneralPurposeConfig},
};

/// A Base64 decoder that, like Go's, accepts non-zero trailing bits.
const BASE64: GeneralPurpose =
    GeneralPurpose::new(&STANDARD, GeneralPurposeConfig::new().with_decode_allow_trailing_bits(true));

const BEGIN: &[u8] = b"-----BEGIN ";
const END: &[u8] = b"-----END ";
const DASHES: &[u8] = b"-----";
const BYTE_ORDER_MARK: &[u8] = b"\xef\xbb\xbf";

/// One PEM block, from its `-----BEGIN` line to its `-----END` line.
pub(crate) struct Block {
    /// Text after `BEGIN`.
    pub(crate) label: String,
    /// The block begins with headers such as `Proc-Type: 4,ENCRYPTED`.
    pub(crate) has_headers: bool,
    pub(crate) der: Vec<u8>,
}

/// A parsed PEM file: its valid blocks, and the reason if a block was skipped.
#[derive(Default)]
pub(crate) struct Pem {
    pub(crate) blocks: Vec<Block>,
    /// An error text that says why the first malformed PEM block was skipped, and how to repair the file.
    pub(crate) broken: Option<&'static str>,
}

impl Pem {
    pub(crate) fn read(text: &[u8]) -> Self {
        let mut pem = Self::default();
        let mut open: Option<Block> = None;
        // Lines may end with CR LF or CR, too.
        for line in text.split(|byte| matches!(byte, b'\n' | b'\r')).map(<[u8]>::trim_ascii_end) {
            if let Some(label) = line.strip_prefix(BEGIN) {
                if open.is_some() {
                    pem.set_broken("a block has no END line: copy the file again, to its last line");
                }
                let label = label.strip_suffix(DASHES).filter(|label| !label.contains(&b'-'));
                open = label.map(|label| Block {
                    label: String::from_utf8_lossy(label).into_owned(),
                    has_headers: false,
                    der: Vec::new(),
                });
                if open.is_none() {
                    pem.set_broken("a BEGIN line goes on after its dashes: the block needs its line ends back, one after each 64 letters");
                }
            } else if let Some(label) = line.strip_prefix(END) {
                let Some(block) = open.take() else { continue };
                if label.strip_suffix(DASHES) == Some(block.label.as_bytes()) {
                    pem.close(block);
                } else {
                    pem.set_broken("the BEGIN and END lines of a block differ: copy the file again");
                }
            } else if let Some(block) = &mut open {
                if block.der.is_empty() && line.contains(&b':') {
                    block.has_headers = true;
                } else {
                    block.der.extend(line.iter().filter(|byte| !byte.is_ascii_whitespace()));
                }
            } else if line.strip_prefix(BYTE_ORDER_MARK).is_some_and(|line| line.starts_with(BEGIN)) {
                pem.set_broken(
                    "a byte-order mark precedes the first block and hides it: save the file as UTF-8 without one",
                );
            } else if line.trim_ascii_start().starts_with(BEGIN) {
                pem.set_broken("a BEGIN line is indented: remove the spaces before each line");
            }
        }
        if open.is_some() {
            pem.set_broken("a block has no END line: copy the file again, to its last line");
        }
        pem
    }

    /// Decodes a complete block.
    fn close(&mut self, block: Block) {
        match BASE64.decode(&block.der) {
            Ok(der) => self.blocks.push(Block { der, ..block }),
            Err(_) => self.set_broken("a block has letters that are no base64: copy the file again"),
        }
    }

    fn set_broken(&mut self, why: &'static str) {
        self.broken.get_or_insert(why);
    }
}
