//! Error texts of handlers.
use std::fmt::Display;

use proconsul_netrpc::Fault;

/// Puts `failed` in front of a cause.
pub(crate) fn because<Cause: Display>(failed: impl Display) -> impl FnOnce(Cause) -> Fault {
    move |cause| Fault::answer(format!("{failed}: {cause}"))
}

/// Returns an error with the formatted text unless the condition holds.
macro_rules! require {
    ($condition:expr, $($text:tt)+) => {
        let holds: bool = $condition;
        if !holds {
            return Err(proconsul_netrpc::Fault::answer(format!($($text)+)).into());
        }
    };
}
pub(crate) use require;
