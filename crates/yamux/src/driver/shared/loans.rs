//! Large writes whose bytes are [lent](crate::driver::stream::ExchangeExt::lend), and so are not copied.
//!
//! A stream adds one frame to each batch of output. If its task had to be woken for every frame, those wake-ups would cost more than
//! the copy that the loan saves. So when such a write has to wait, the driver *continues* it: each time that it takes the output, it adds
//! the next frame by itself. The writer is woken at the end, and learns at its next poll how much has been written.
//!
//! These frames go behind all others, and take no room from other writers. So a small call never waits for its place in a batch.

use super::{Cell, CellId, Inner, LARGE_WRITE_BYTES, wake};
use crate::driver::OUTPUT_WRITERS_MAX;
use bytes::Bytes;
use std::io::IoSlice;

/// Factor by which a lent buffer may be larger than the part that a frame shares. A part keeps its whole buffer alive until it is
/// written, also after a reset of its stream. So a smaller part is copied.
const BUFFER_PER_PART_MAX: usize = 256;

/// The loans of one stream.
#[derive(Debug, Default)]
pub(super) struct Loans {
    buffers: Vec<Bytes>,
    continued: Option<ContinuedWrite>,
}

#[derive(Debug)]
struct ContinuedWrite {
    rest: Bytes,
    /// Length of the whole lent buffer.
    buffer_bytes: usize,
    /// Bytes that the driver has framed since the writer's last poll.
    written: usize,
}

fn is_worth_sharing(part_bytes: usize, buffer_bytes: usize) -> bool {
    part_bytes >= LARGE_WRITE_BYTES && buffer_bytes / BUFFER_PER_PART_MAX <= part_bytes
}

impl Cell {
    /// Returns the position of the loan whose rest is the last of `parts`, and the lent bytes.
    fn loan_of(&self, parts: &[IoSlice<'_>]) -> Option<(usize, &Bytes)> {
        let (loans, last) = (self.loans.as_ref()?, parts.last()?);
        let ends_alike = |lent: &Bytes| last.as_ptr_range().end == lent.as_ptr_range().end && last.len() <= lent.len();
        loans.buffers.iter().enumerate().find(|(_, lent)| ends_alike(lent))
    }

    pub(super) fn end_loan(&mut self, written: &[IoSlice<'_>]) {
        if let Some((position, _)) = self.loan_of(written) {
            self.loans.take_if(|loans| {
                loans.buffers.remove(position);
                loans.buffers.is_empty()
            });
        }
    }

    /// Returns what a write of `count` bytes takes of the last of `parts`, if that has been lent and is worth sharing.
    pub(super) fn lent_part(&self, parts: &[IoSlice<'_>], count: usize) -> Option<Bytes> {
        let (_, lent) = self.loan_of(parts)?;
        let (last, earlier) = parts.split_last()?;
        let taken = last.get(..count.checked_sub(earlier.iter().map(|part| part.len()).sum())?)?;
        is_worth_sharing(taken.len(), lent.len()).then(|| lent.slice_ref(taken))
    }

    /// Ends the continuation of a pending write, which its writer now repeats. Returns the bytes that the driver has framed, if any.
    #[inline]
    pub(super) fn take_continued(&mut self, parts: &[IoSlice<'_>]) -> Option<usize> {
        let ContinuedWrite { rest, written, .. } = self.loans.as_mut()?.continued.take()?;
        if rest.is_empty() {
            self.end_loan(parts);
        }
        (written > 0).then_some(written)
    }

    fn continued(&mut self) -> Option<&mut ContinuedWrite> {
        self.loans.as_mut()?.continued.as_mut().filter(|write| !write.rest.is_empty())
    }
}

impl Inner {
    pub(in crate::driver) fn lend(&mut self, id: CellId, bytes: &Bytes) {
        if let Some(cell) = self.cells.get_mut(id).filter(|_| self.is_vectored) {
            cell.loans.get_or_insert_default().buffers.push(bytes.clone());
        }
    }

    /// Hands a write that has to wait to the driver, if it is the rest of a loan. Returns true if so.
    pub(super) fn continue_later(&mut self, id: CellId, parts: &[IoSlice<'_>]) -> bool {
        let cell = &mut self.cells[id];
        let ([rest], Some((_, lent))) = (parts, cell.loan_of(parts)) else { return false };
        // The first bytes may begin an exchange, which only its caller may do.
        if rest.len() == lent.len() {
            return false;
        }
        let write = ContinuedWrite { rest: lent.slice_ref(rest), buffer_bytes: lent.len(), written: 0 };
        cell.loans.get_or_insert_default().continued = Some(write);
        self.on_writable(id);
        true
    }

    /// Lets a stream go on that may have window now.
    pub(super) fn on_writable(&mut self, id: CellId) {
        let Some(cell) = self.cells.get_mut(id) else { return };
        if cell.continued().is_none() {
            wake(&mut cell.writer);
        } else if !self.continued_writers.contains(&id) {
            self.continued_writers.push_back(id);
        }
    }

    /// Gives the continued writes their turns in the batch that the driver is about to take. Returns the number of bytes.
    pub(super) fn continue_writes(&mut self) -> usize {
        let mut total = 0;
        for _ in 0..self.continued_writers.len() {
            if total < OUTPUT_WRITERS_MAX
                && let Some(id) = self.continued_writers.pop_front()
            {
                total += self.continue_write(id, OUTPUT_WRITERS_MAX - total);
            }
        }
        total
    }

    /// Frames up to `room` bytes of a continued write, and returns their number. Without window, it leaves the queue until it has some.
    fn continue_write(&mut self, id: CellId, room: usize) -> usize {
        let Ok(key) = self.writable_key(id) else { return 0 };
        let window = self.session.send_window(key) as usize;
        let room = room.min(window).min(self.rest_of_turn(id));
        let Some(write) = self.cells[id].continued() else { return 0 };
        let part = write.rest.split_to(room.min(write.rest.len()));
        let count = part.len();
        write.written += count;
        let (is_shared, is_done) = (is_worth_sharing(count, write.buffer_bytes), write.rest.is_empty());
        if is_shared {
            self.write_frame_with(key, &[], part);
        } else if count > 0 {
            self.write_frame(key, &[IoSlice::new(&part)], count);
        }
        if is_done {
            wake(&mut self.cells[id].writer);
        } else if count < window {
            self.continued_writers.push_back(id);
        }
        count
    }
}
