/// Whether a connection has been asked to close, and how urgently.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
#[repr(u8)]
pub enum Stop {
    /// No stop has been requested.
    No = 0,
    /// Take no new calls, finish the calls in flight, then close.
    Drain = 1,
    /// Close at once.
    Now = 2,
}
