//! Routes of transactions.
use crate::prelude::*;

pub(super) static ROUTES: &[Route] = &[];
