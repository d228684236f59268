//! Routes of the key/value store.
use crate::prelude::*;

pub(super) static ROUTES: &[Route] = &[];
