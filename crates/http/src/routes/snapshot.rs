//! Routes of snapshots.
use crate::prelude::*;

pub(super) static ROUTES: &[Route] = &[];
