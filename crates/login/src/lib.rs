//! Auth methods: bearer tokens in, verified identities out.
