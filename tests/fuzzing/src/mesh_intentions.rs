//! Intentions from an agent, and the paths and headers of the calls that they decide on.
use std::borrow::Cow;

use proconsul_mesh::internal::Policy;
use proconsul_rpc::guard::CallHead;

/// A `GET` whose every header has these comma-separated values.
struct Get<'a> {
    path: &'a [u8],
    values: &'a [u8],
}

impl CallHead for Get<'_> {
    fn verb(&self) -> &str {
        "GET"
    }

    fn path(&self) -> Cow<'_, str> {
        String::from_utf8_lossy(self.path)
    }

    fn header(&self, _: &str) -> Vec<Cow<'_, [u8]>> {
        self.values.split(|byte| *byte == b',').filter(|value| !value.is_empty()).map(Cow::from).collect()
    }
}

/// Takes three lines: a path, the values of a header, and intentions as JSON. An allowed connection allows each call, and a default of
/// `allow` denies nothing that a default of `deny` allows.
pub fn mesh_intentions(data: &[u8]) {
    let lines: Vec<_> = data.splitn(3, |byte| *byte == b'\n').collect();
    let [path, values, json] = lines[..] else { return };
    let Ok(policy) = serde_json::from_slice::<Policy>(json) else { return };
    let by_default = [false, true].map(|default_allow| {
        let is_allowed = policy.decide("shop", Some(&Get { path, values }), default_allow).is_ok();
        assert!(is_allowed || policy.decide("shop", None, default_allow).is_err());
        is_allowed
    });
    assert_ne!(by_default, [true, false]);
}
