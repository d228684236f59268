//! Keeps a valid certificate in use while its replacement in the files has expired or is not valid yet.
//!
//! An issuer whose clock is ahead delivers a certificate that is not valid yet, and a restored backup may hold an
//! expired one. Peers would reject either, so a reload applies everything except that certificate. The file watch keeps
//! rereading the files until their certificate is valid.
use std::{sync::Arc, time::SystemTime};

use crate::{configs::ConfigInputs, error_text::date_of, files::Material, peer::PeerCertificate};

/// The reason why a reload has not adopted the certificate in the files, and has kept the previous certificate.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum RenewalRefusal {
    /// The new certificate is not valid until this time.
    Early(SystemTime),
    /// The new certificate expired at this time.
    Expired(SystemTime),
}

impl RenewalRefusal {
    pub(crate) fn log(self) {
        match self {
            Self::Early(begins) => {
                tracing::info!(
                    begins = date_of(begins),
                    "the new certificate is not valid yet, so the old one stays in use until then"
                );
            }
            Self::Expired(ended) => {
                tracing::warn!(
                    ended = date_of(ended),
                    "the new certificate has expired, so the old one stays in use: replace its files"
                );
            }
        }
    }
}

impl ConfigInputs {
    /// Keeps each valid certificate of `current` whose replacement is not valid at `now`. Returns the reason if a
    /// replacement was held back.
    pub(crate) fn keep_valid_certificates(&mut self, current: &Self, now: SystemTime) -> Option<RenewalRefusal> {
        let of_internal_rpc = keep_valid(&mut self.internal_rpc, &current.internal_rpc, now);
        keep_valid(&mut self.grpc, &current.grpc, now).or(of_internal_rpc)
    }
}

fn keep_valid(read: &mut Arc<Material>, current: &Material, now: SystemTime) -> Option<RenewalRefusal> {
    let leaf = |material: &Material| PeerCertificate::of(&material.pair.as_ref()?.chain);
    let successor = leaf(read).filter(|leaf| !leaf.good_at(now))?;
    leaf(current).filter(|leaf| leaf.good_at(now))?;
    *read = Arc::new(Material { cas: read.cas.clone(), pair: current.pair.clone() });
    Some(if now < successor.not_before {
        RenewalRefusal::Early(successor.not_before)
    } else {
        RenewalRefusal::Expired(successor.not_after)
    })
}
