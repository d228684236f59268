//! Routes of intentions.
use crate::prelude::*;

pub(super) static ROUTES: &[Route] = &[];
