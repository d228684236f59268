//! Routes of the certificate authority of the service mesh.
use crate::prelude::*;

pub(super) static ROUTES: &[Route] = &[];
