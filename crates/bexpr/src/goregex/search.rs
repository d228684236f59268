//! Searches by a Pike VM: all alternatives advance through the text together, in the order of their preference.
//!
//! An instruction runs at most once for each position, so a search takes at most instructions × characters steps, and memory
//! in proportion to the instructions.

use super::charset::{CharSet, TestedChar};
use super::tree::{Anchor, Instruction, Tree};
use crate::budget::{Evaluation, Exhausted};

/// Slot of a group that has taken no part.
const UNSET: u32 = u32::MAX;

/// Compiled pattern. It does not change, nor grow, when it is used.
#[derive(Debug)]
pub(crate) struct Matcher {
    code: Vec<Instruction>,
    sets: Vec<CharSet>,
    groups: u32,
    /// Text that every match contains. Most texts are rejected by this alone.
    literal: String,
    start: Start,
}

/// Positions at which a match can start.
#[derive(Clone, Copy, Debug)]
enum Start {
    /// Only at the start of the text.
    Anchored,
    /// Before one of the ASCII characters with these bits, or before any character beyond ASCII.
    Before(u128),
    Anywhere,
}

/// Memory of searches, reused from one to the next.
#[derive(Default)]
pub(crate) struct Buffers {
    /// For each instruction, the last `round` in which it ran.
    visited: Vec<u64>,
    /// Counts positions, over all searches, so that `visited` is never cleared.
    round: u64,
    /// Threads at this position, the preferred one first.
    current: Threads,
    /// Threads that have consumed the character at this position.
    next: Threads,
    /// Slots of the running thread; after a successful search, the match's slots. Empty if only the fact of a match counts.
    slots: Vec<u32>,
    stack: Vec<Pending>,
}

#[derive(Default)]
struct Threads {
    counters: Vec<usize>,
    /// Slots of all threads, one thread after the other.
    slots: Vec<u32>,
}

impl Threads {
    fn clear(&mut self) {
        self.counters.clear();
        self.slots.clear();
    }
}

/// Work that is left when the preferred branch of a thread has ended.
enum Pending {
    Branch(usize),
    Restore { slot: usize, position: u32 },
}

/// Position in a text.
struct Position<'a> {
    text: &'a [u8],
    at: usize,
    /// `None` at the end.
    char: Option<TestedChar>,
}

impl Matcher {
    pub(crate) fn new(tree: &Tree) -> Self {
        let (code, sets) = (tree.instructions(), tree.sets.clone());
        Self { start: Start::of(&code, &sets), code, sets, groups: tree.groups, literal: tree.required_literal() }
    }

    pub(super) fn compiled_bytes(&self) -> usize {
        size_of_val(self.code.as_slice())
    }

    pub(crate) fn is_match(&self, text: &str, evaluation: &mut Evaluation) -> Result<bool, Exhausted> {
        Ok(self.search(text, 0, evaluation)?.is_some())
    }

    /// Returns the leftmost match and its groups; nothing without a match.
    pub(super) fn submatches<'a>(&self, text: &'a str, evaluation: &mut Evaluation) -> Result<Vec<&'a str>, Exhausted> {
        let slots = self.search(text, 2 * (self.groups as usize + 1), evaluation)?.unwrap_or_default();
        let groups = slots.as_chunks().0.iter();
        Ok(groups.map(|&[start, end]| text.get(start as usize..end as usize).unwrap_or_default()).collect())
    }

    /// Returns the first `width` slots of the match. With none to report, the search ends at the first match that it sees.
    fn search(&self, text: &str, width: usize, evaluation: &mut Evaluation) -> Result<Option<Vec<u32>>, Exhausted> {
        if !self.literal.is_empty() {
            evaluation.count_bytes(text.len());
            if !text.contains(self.literal.as_str()) {
                return Ok(None);
            }
        }
        evaluation.buffers.prepare(self.code.len(), width);
        let (mut at, mut found) = (0, None);
        loop {
            let mut steps = 1;
            if evaluation.buffers.current.counters.is_empty() {
                if found.is_some() || (at > 0 && matches!(self.start, Start::Anchored)) {
                    return Ok(found);
                }
                let skipped = self.start.skip(&text.as_bytes()[at..]);
                evaluation.count_bytes(skipped);
                at += skipped;
            }
            let char = text[at..].chars().next();
            let position = Position { text: text.as_bytes(), at, char: char.map(TestedChar::new) };
            let starts = found.is_none() && (at == 0 || !matches!(self.start, Start::Anchored));
            if self.advance(&position, starts, &mut evaluation.buffers, &mut steps) {
                found = Some(evaluation.buffers.slots.clone());
            }
            evaluation.spend(steps)?;
            match char {
                Some(char) if found.is_none() || width > 0 => at += char.len_utf8(),
                _ => return Ok(found),
            }
        }
    }

    /// Runs all threads at one position, and a new one if `starts`. Returns true if one matches; those after it are dropped.
    fn advance(&self, position: &Position<'_>, starts: bool, buffers: &mut Buffers, steps: &mut usize) -> bool {
        let width = buffers.slots.len();
        buffers.round += 1;
        let mut matched = (0..buffers.current.counters.len()).any(|thread| {
            if width > 0 {
                buffers.slots.copy_from_slice(&buffers.current.slots[thread * width..][..width]);
            }
            self.run(buffers.current.counters[thread], position, buffers, steps)
        });
        if starts && !matched {
            buffers.slots.fill(UNSET);
            buffers.save(0, position);
            matched = self.run(0, position, buffers, steps);
        }
        if matched {
            buffers.save(1, position);
            buffers.stack.clear();
        }
        std::mem::swap(&mut buffers.current, &mut buffers.next);
        buffers.next.clear();
        matched
    }

    /// Runs one thread and its branches until each has failed or consumed the character. Returns true as soon as one matches.
    fn run(&self, mut counter: usize, position: &Position<'_>, buffers: &mut Buffers, steps: &mut usize) -> bool {
        loop {
            *steps += 1;
            let is_new = std::mem::replace(&mut buffers.visited[counter], buffers.round) != buffers.round;
            let successor = match self.code[counter] {
                _ if !is_new => None,
                Instruction::Match => return true,
                Instruction::Jump(offset) => Some(target(counter, offset)),
                Instruction::Fork { offset, prefers_jump } => {
                    let (next, jump) = (counter + 1, target(counter, offset));
                    buffers.stack.push(Pending::Branch(if prefers_jump { next } else { jump }));
                    Some(if prefers_jump { jump } else { next })
                }
                Instruction::Assert(anchor) => position.satisfies(anchor).then_some(counter + 1),
                Instruction::Save(slot) => {
                    buffers.save(slot as usize, position);
                    Some(counter + 1)
                }
                consuming => {
                    if position.char.as_ref().is_some_and(|char| self.consumes(consuming, char, steps)) {
                        buffers.next.counters.push(counter + 1);
                        if !buffers.slots.is_empty() {
                            buffers.next.slots.extend_from_slice(&buffers.slots);
                        }
                    }
                    None
                }
            };
            let Some(successor) = successor.or_else(|| buffers.next_branch()) else { return false };
            counter = successor;
        }
    }

    fn consumes(&self, instruction: Instruction, tested: &TestedChar, steps: &mut usize) -> bool {
        match instruction {
            Instruction::Char(char) => tested.char == char,
            Instruction::AnyCase(smallest) => tested.is_case_of(smallest, steps),
            Instruction::Set(index) => self.sets[index as usize].contains(tested, steps),
            Instruction::Any { newline } => newline || tested.char != '\n',
            _ => false,
        }
    }
}

fn target(counter: usize, offset: i32) -> usize {
    counter.wrapping_add_signed(offset as isize)
}

impl Buffers {
    fn prepare(&mut self, instructions: usize, width: usize) {
        if self.visited.len() < instructions {
            self.visited.resize(instructions, 0);
        }
        self.slots.resize(width, UNSET);
        self.current.clear();
    }

    /// Records a position in a slot of the running thread, until its branch ends.
    fn save(&mut self, slot: usize, position: &Position<'_>) {
        if let Some(value) = self.slots.get_mut(slot) {
            let position = std::mem::replace(value, u32::try_from(position.at).unwrap_or(UNSET));
            self.stack.push(Pending::Restore { slot, position });
        }
    }

    /// Returns the most preferred branch that has not run yet, with the slots as they were at its fork.
    fn next_branch(&mut self) -> Option<usize> {
        loop {
            match self.stack.pop()? {
                Pending::Branch(counter) => return Some(counter),
                Pending::Restore { slot, position } => self.slots[slot] = position,
            }
        }
    }
}

impl Position<'_> {
    fn satisfies(&self, anchor: Anchor) -> bool {
        let (before, after) = (self.text[..self.at].last(), self.text.get(self.at));
        let is_word = |byte: Option<&u8>| byte.is_some_and(|byte| byte.is_ascii_alphanumeric() || *byte == b'_');
        match anchor {
            Anchor::Start => before.is_none(),
            Anchor::End => after.is_none(),
            Anchor::LineStart => matches!(before, None | Some(b'\n')),
            Anchor::LineEnd => matches!(after, None | Some(b'\n')),
            Anchor::WordBoundary => is_word(before) != is_word(after),
            Anchor::NoWordBoundary => is_word(before) == is_word(after),
        }
    }
}

impl Start {
    /// Follows every path from the first instruction to the first character that it consumes.
    fn of(code: &[Instruction], sets: &[CharSet]) -> Self {
        let bit = |char: char| 1_u128.checked_shl(char.into()).unwrap_or(0);
        let (mut visited, mut pending) = (vec![false; code.len()], vec![0]);
        let (mut first, mut has_anchor, mut has_unanchored) = (0, false, false);
        while let Some(counter) = pending.pop() {
            if std::mem::replace(&mut visited[counter], true) {
                continue;
            }
            let mut consumes = |bits| (first, has_unanchored) = (first | bits, true);
            match code[counter] {
                Instruction::Match => return Self::Anywhere,
                Instruction::Assert(Anchor::Start) => has_anchor = true,
                Instruction::Assert(_) | Instruction::Save(_) => pending.push(counter + 1),
                Instruction::Jump(offset) => pending.push(target(counter, offset)),
                Instruction::Fork { offset, .. } => pending.extend([counter + 1, target(counter, offset)]),
                Instruction::Char(char) => consumes(bit(char)),
                Instruction::AnyCase(char) => consumes(bit(char) | bit(char.to_ascii_lowercase())),
                Instruction::Set(index) => consumes(sets[index as usize].ascii),
                Instruction::Any { .. } => consumes(u128::MAX),
                Instruction::Fail => {}
            }
        }
        match (has_anchor, has_unanchored) {
            (_, false) => Self::Anchored,
            (false, true) => Self::Before(first),
            (true, true) => Self::Anywhere,
        }
    }

    /// Number of bytes at the start of `rest` before which no match starts. They are ASCII, so they end with a character.
    fn skip(self, rest: &[u8]) -> usize {
        let Self::Before(first) = self else { return 0 };
        rest.iter().take_while(|byte| byte.is_ascii() && (first >> **byte) & 1 == 0).count()
    }
}
