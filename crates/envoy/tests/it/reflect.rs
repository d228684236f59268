//! The order of fields in encoded messages.

use proconsul_envoy::{
    TopLevel,
    internal::{DEPTH_MAX, sorted},
    listener::Listener,
    reflect::descriptor,
};
use proptest::{collection::vec, prelude::*};

proptest! {
    #[test]
    fn sorting_any_bytes_does_not_panic_and_is_idempotent(bytes in vec(0u8..40, 0..24)) {
        let listener = descriptor(Listener::TYPE_URL).unwrap();
        if let Ok(once) = sorted(&listener, &bytes, DEPTH_MAX) {
            prop_assert_eq!(sorted(&listener, &once, DEPTH_MAX).unwrap(), once);
        }
    }
}
