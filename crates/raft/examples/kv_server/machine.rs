//! Keys and values, set by commands of the form `KEY=VALUE`.
use std::{
    any::Any,
    collections::HashMap,
    io::{self, BufReader, BufWriter, Read, Write},
    sync::Arc,
};

use bytes::Bytes;
use parking_lot::Mutex;
use proconsul_raft::{Entry, Image, Output, StateMachine};

/// Longest pair in a snapshot.
const PAIR_BYTES_MAX: usize = 1 << 20;

#[derive(Default)]
pub(crate) struct Machine {
    pub(crate) state: Mutex<State>,
    /// Number of snapshots that have replaced the state.
    pub(crate) replaced: Mutex<u64>,
}

/// Content of a snapshot: index, chain, number of pairs, then each pair as a command behind its length. Numbers are big-endian.
#[derive(Clone, Default)]
pub(crate) struct State {
    /// Index of the last command.
    pub(crate) index: u64,
    /// CRC-32 of index, data and extensions of all commands, in their order.
    pub(crate) chain: u32,
    pub(crate) values: HashMap<Vec<u8>, Bytes>,
}

impl State {
    fn apply(&mut self, entry: &Entry) {
        let mut chain = crc32fast::Hasher::new_with_initial(self.chain);
        for part in [&entry.index.to_be_bytes()[..], &entry.data, &entry.extensions] {
            chain.update(part);
        }
        (self.index, self.chain) = (entry.index, chain.finalize());
        self.set(&entry.data);
    }

    fn set(&mut self, command: &Bytes) {
        let key = command.split(|byte| *byte == b'=').next().unwrap_or_default();
        self.values.insert(key.to_vec(), command.slice(command.len().min(key.len() + 1)..));
    }
}

impl Machine {
    pub(crate) fn get(&self, key: &str) -> Bytes {
        self.state.lock().values.get(key.as_bytes()).cloned().unwrap_or_default()
    }
}

impl StateMachine for Machine {
    fn apply(&self, entries: &[Entry]) -> Result<Vec<Output>, String> {
        let mut state = self.state.lock();
        entries.iter().filter(|entry| entry.kind == Entry::COMMAND).for_each(|entry| state.apply(entry));
        Ok(entries.iter().map(|_| Box::new(()) as Output).collect())
    }

    fn image(&self) -> Arc<dyn Image> {
        Arc::new(self.state.lock().clone())
    }

    fn read(&self, from: &mut dyn Read) -> io::Result<Arc<dyn Image>> {
        let from = &mut BufReader::new(from);
        let (index, chain) = (u64::from_be_bytes(array(from)?), u32::from_be_bytes(array(from)?));
        let mut state = State { index, chain, values: HashMap::new() };
        for _ in 0..u64::from_be_bytes(array(from)?) {
            let length = u32::from_be_bytes(array(from)?) as usize;
            if length > PAIR_BYTES_MAX {
                return Err(io::Error::new(io::ErrorKind::InvalidData, "a pair is too long"));
            }
            let mut command = vec![0; length];
            from.read_exact(&mut command)?;
            state.set(&command.into());
        }
        match from.read(&mut [0])? {
            0 => Ok(Arc::new(state)),
            _ => Err(io::Error::new(io::ErrorKind::InvalidData, "bytes follow the last pair")),
        }
    }

    fn replace(&self, _index: u64, image: Arc<dyn Image>) {
        if let Ok(state) = (image as Arc<dyn Any + Send + Sync>).downcast() {
            *self.state.lock() = Arc::unwrap_or_clone(state);
            *self.replaced.lock() += 1;
        }
    }
}

impl Image for State {
    fn write(&self, to: &mut dyn Write) -> io::Result<()> {
        let mut to = BufWriter::new(to);
        to.write_all(&self.index.to_be_bytes())?;
        to.write_all(&self.chain.to_be_bytes())?;
        to.write_all(&(self.values.len() as u64).to_be_bytes())?;
        for (key, value) in &self.values {
            let length = u32::try_from(key.len() + 1 + value.len()).map_err(io::Error::other)?;
            for part in [&length.to_be_bytes()[..], key, b"=", value] {
                to.write_all(part)?;
            }
        }
        to.flush()
    }
}

fn array<const N: usize>(from: &mut impl Read) -> io::Result<[u8; N]> {
    let mut bytes = [0; N];
    from.read_exact(&mut bytes).map(|()| bytes)
}
