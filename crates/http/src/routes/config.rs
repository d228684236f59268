//! Routes of config entries, discovery chains and exported services.
use crate::prelude::*;

pub(super) static ROUTES: &[Route] = &[];
