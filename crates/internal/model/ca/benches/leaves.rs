//! Leaves signed a second on one core, from a request as PEM to a leaf as PEM. `tests/interop/go/cabench` does the same in Go.
use std::{
    hint::black_box,
    time::{Duration, Instant},
};

use proconsul_ca::{Csr, Error, KeyKind, PrivateKey, Signer, Terms};

const REQUEST: &[u8] = include_bytes!("../src/tests/p256.csr");
const TERMS: Terms = Terms { serial: 1, not_before: 1_800_000_000, not_after: 1_900_000_000 };

fn main() -> Result<(), Error> {
    // Under `cargo test` each case runs once.
    let time =
        if std::env::args().any(|argument| argument == "--bench") { Duration::from_secs(2) } else { Duration::ZERO };
    for kind in [KeyKind::P256, KeyKind::Rsa(2048)] {
        let root = Signer::new_root(PrivateKey::generate(kind)?, "example.consul", TERMS)?;
        let (began, mut leaves) = (Instant::now(), 0_u32);
        while leaves == 0 || began.elapsed() < time {
            leaves += 1;
            black_box(root.leaf(&Csr::parse(black_box(REQUEST))?.verify()?, Terms { serial: leaves.into(), ..TERMS })?);
        }
        println!("root {kind:?}: {:.0} leaves/s", f64::from(leaves) / began.elapsed().as_secs_f64());
    }
    Ok(())
}
