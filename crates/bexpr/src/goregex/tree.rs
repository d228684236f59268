//! Parsed patterns, and their translation to instructions.
//!
//! The functions here recurse over a tree whose height the parser has limited.

use super::charset::CharSet;

/// Longest required literal that is kept, in bytes. A longer one would reject hardly any more texts.
const LITERAL_BYTES_MAX: usize = 28;

/// Condition on the characters around a position.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Anchor {
    Start,
    End,
    LineStart,
    LineEnd,
    WordBoundary,
    NoWordBoundary,
}

/// Instruction of the Pike VM. Jumps are relative, so a repetition is a plain copy of instructions.
#[derive(Clone, Copy, Debug)]
pub(super) enum Instruction {
    /// Consumes this character.
    Char(char),
    /// Consumes any character of which this is the smallest case.
    AnyCase(char),
    /// Consumes a member of the set with this index.
    Set(u32),
    /// Consumes any character, except perhaps a newline.
    Any {
        newline: bool,
    },
    Assert(Anchor),
    /// Goes on both with the next instruction and at the offset.
    Fork {
        offset: i32,
        prefers_jump: bool,
    },
    Jump(i32),
    /// Records the position in this slot: twice a group's number for its start, one more for its end.
    Save(u32),
    Fail,
    Match,
}

/// Part of a pattern.
#[derive(Debug)]
pub(super) enum Node {
    Leaf(Instruction),
    Sequence(Vec<Node>),
    Alternation(Vec<Node>),
    Capture(u32, Box<Node>),
    Repeat { inner: Box<Node>, least: u32, most: Option<u32>, is_lazy: bool },
}

/// Parsed pattern. Its size is in proportion to the text: repetitions are not written out.
#[derive(Debug)]
pub(crate) struct Tree {
    pub(super) root: Node,
    pub(super) sets: Vec<CharSet>,
    /// Number of groups that capture.
    pub(super) groups: u32,
}

impl Tree {
    /// Size of the [`instructions`](Self::instructions), found without making them.
    pub(crate) fn compiled_bytes(&self) -> usize {
        self.root.length().saturating_add(1).saturating_mul(size_of::<Instruction>())
    }

    pub(super) fn instructions(&self) -> Vec<Instruction> {
        let mut code = Vec::with_capacity(self.root.length() + 1);
        self.root.emit(&mut code);
        code.push(Instruction::Match);
        debug_assert_eq!(size_of_val(code.as_slice()), self.compiled_bytes());
        code
    }

    /// A text that every match contains; it may be empty.
    pub(super) fn required_literal(&self) -> String {
        let (mut run, mut longest) = (String::new(), String::new());
        self.root.find_literal(&mut run, &mut longest);
        longest
    }
}

impl Node {
    /// Number of instructions that [`emit`](Self::emit) adds.
    fn length(&self) -> usize {
        let sum = |nodes: &[Node]| nodes.iter().map(Node::length).fold(0, usize::saturating_add);
        match self {
            Self::Leaf(_) => 1,
            Self::Sequence(nodes) => sum(nodes),
            Self::Alternation(nodes) => sum(nodes).saturating_add(2 * nodes.len().saturating_sub(1)),
            Self::Capture(_, inner) => inner.length().saturating_add(2),
            Self::Repeat { inner, least, most, .. } => {
                let forks = most.map_or(1 + u32::from(*least == 0), |most| most - least);
                inner.length().saturating_mul(most.unwrap_or(*least.max(&1)) as usize).saturating_add(forks as usize)
            }
        }
    }

    fn emit(&self, code: &mut Vec<Instruction>) {
        match self {
            Self::Leaf(instruction) => code.push(*instruction),
            Self::Sequence(nodes) => nodes.iter().for_each(|node| node.emit(code)),
            Self::Alternation(nodes) => emit_alternation(nodes, code),
            Self::Capture(number, inner) => {
                code.push(Instruction::Save(2 * number));
                inner.emit(code);
                code.push(Instruction::Save(2 * number + 1));
            }
            Self::Repeat { inner, least, most, is_lazy } => emit_repeat(inner, *least, *most, *is_lazy, code),
        }
    }

    /// Extends `run`, the literal that ends here, and keeps the longest such run.
    fn find_literal(&self, run: &mut String, longest: &mut String) {
        match self {
            Self::Leaf(Instruction::Char(char)) if run.len() < LITERAL_BYTES_MAX => {
                run.push(*char);
                if run.len() > longest.len() {
                    longest.clone_from(run);
                }
            }
            Self::Sequence(nodes) => nodes.iter().for_each(|node| node.find_literal(run, longest)),
            Self::Capture(_, inner) => inner.find_literal(run, longest),
            Self::Repeat { inner, least: 1.., .. } => {
                inner.find_literal(run, longest);
                run.clear();
            }
            _ => run.clear(),
        }
    }
}

fn offset(from: usize, to: usize) -> i32 {
    let distance = i32::try_from(from.abs_diff(to)).unwrap_or(i32::MAX);
    if to < from { -distance } else { distance }
}

/// Adds an instruction that is filled in once its target is known. Returns its position.
fn reserve(code: &mut Vec<Instruction>) -> usize {
    code.push(Instruction::Fail);
    code.len() - 1
}

fn emit_alternation(nodes: &[Node], code: &mut Vec<Instruction>) {
    let Some((last, others)) = nodes.split_last() else { return };
    let mut exits = Vec::with_capacity(others.len());
    for node in others {
        let fork = reserve(code);
        node.emit(code);
        exits.push(reserve(code));
        code[fork] = Instruction::Fork { offset: offset(fork, code.len()), prefers_jump: false };
    }
    last.emit(code);
    for exit in exits {
        code[exit] = Instruction::Jump(offset(exit, code.len()));
    }
}

/// Writes `x{2,4}` as `xx(x(x)?)?`, `x{2,}` as `xx+`, and `x*` as `(x+)?`, which prefers the right match even if `x` can be empty.
fn emit_repeat(inner: &Node, least: u32, most: Option<u32>, is_lazy: bool, code: &mut Vec<Instruction>) {
    let (mut skips, mut first_copy, mut last_start) = (Vec::new(), None, code.len());
    for copy in 0..most.unwrap_or(least.max(1)) {
        if copy >= least {
            skips.push(reserve(code));
        }
        last_start = code.len();
        if let Some(first_copy) = first_copy.clone() {
            code.extend_from_within(first_copy);
        } else {
            inner.emit(code);
            first_copy = Some(last_start..code.len());
        }
    }
    if most.is_none() {
        code.push(Instruction::Fork { offset: offset(code.len(), last_start), prefers_jump: !is_lazy });
    }
    for skip in skips {
        code[skip] = Instruction::Fork { offset: offset(skip, code.len()), prefers_jump: is_lazy };
    }
}
