/// Manner in which a connection is asked to end.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
#[repr(u8)]
pub enum Stop {
    /// Not asked.
    No = 0,
    /// Take no new calls, finish the calls in flight, then close.
    Drain = 1,
    /// Close at once.
    Now = 2,
}
