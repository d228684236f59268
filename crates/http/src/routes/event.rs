//! Routes of user events.
use crate::prelude::*;

pub(super) static ROUTES: &[Route] = &[];
