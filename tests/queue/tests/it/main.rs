//! The program of the guide "A replicated service", as three processes.
#[cfg(unix)]
mod cluster; // the processes, and the relays between them
#[cfg(unix)]
mod faults; // a writer through the loss of the leader, and of all servers
mod guide; // the page shows the program
