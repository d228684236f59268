//! Routes of the Raft leader and its peers.
use crate::prelude::*;

pub(super) static ROUTES: &[Route] = &[];
