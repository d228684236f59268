//! Output of `cargo xtask codegen`: a module per package. The crate's root exports them under shorter names.
#![allow(clippy::all, missing_docs, unreachable_pub, unused_qualifications, reason = "shaped by its generator")]

/// Implements a `Debug` that prints only the name of the type. Messages carry private keys, and it saves compile time.
macro_rules! opaque_debug {
    ($($module:ident)::+, $name:ident) => {
        impl ::core::fmt::Debug for $($module)::+::$name {
            fn fmt(&self, f: &mut ::core::fmt::Formatter<'_>) -> ::core::fmt::Result {
                f.write_str(concat!(stringify!($name), " { .. }"))
            }
        }
    };
}

/// Implements [`crate::TopLevel`].
macro_rules! top_level {
    ($message:ty, $name:literal) => {
        impl crate::TopLevel for $message {
            const TYPE_URL: &'static str = concat!("type.googleapis.com/", $name);

            #[inline(never)]
            fn to_bytes(&self) -> Vec<u8> {
                ::prost::Message::encode_to_vec(self)
            }

            #[inline(never)]
            fn from_bytes(bytes: &[u8]) -> Result<Self, crate::MessageError> {
                Ok(::prost::Message::decode(bytes)?)
            }
        }
    };
}

include!("generated/modules.rs");
include!("generated/impls.rs");
