//! Certificates of the service mesh: roots, intermediates and leaves with SPIFFE names.
