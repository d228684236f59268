//! Routes of resources, under `/api/`.
use crate::prelude::*;

pub(super) static ROUTES: &[Route] = &[];
