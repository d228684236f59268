//! Tests of the core through its public API: no socket, no task, and a clock that the tests move.

mod common; // frames and events in a form that tests can write down
mod frames; // effect of each frame, mostly as recorded from Consul
mod hostile; // any input: no panic, bounded memory
mod pair; // two sessions over a virtual wire with arbitrary cuts
mod streams; // opening, writing, windows, closing
mod timers; // keepalive and timeouts
