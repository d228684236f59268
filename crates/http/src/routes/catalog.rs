//! Routes of nodes and services in the catalog.
use crate::prelude::*;

pub(super) static ROUTES: &[Route] = &[];
