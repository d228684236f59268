//! Filters: expressions compiled for a type, and their evaluation.

use std::fmt;
use std::marker::PhantomData;
use std::sync::Arc;

use crate::budget::{Evaluation, Exhausted};
use crate::error::{EvalError, FilterError};
use crate::goregex::{self, Matcher, Tree};
use crate::gotext;
use crate::limits::{EXPRESSION_BYTES_MAX, FILTER_REGEX_BYTES_MAX};
use crate::number::{self, Literal};
use crate::peg;
use crate::program::{Clause, Code, Program};
use crate::schema::{Operator, Step};
use crate::value::{Own, Selectable, Value};

/// Steps for visiting one value: a field, an entry of a map, or an element of a list.
const VISIT_STEPS: usize = 2;

/// Steps for starting a substring search, however short the text is.
const SEARCH_STEPS: usize = 12;

/// Steps for parsing one byte of an expression.
const PARSE_STEPS: usize = 128;

/// An expression compiled for items of type `T`. Cheap to clone.
pub struct Filter<T: ?Sized, S: 'static = Own> {
    bound: Arc<Bound>,
    of: PhantomData<fn(&T, &S)>,
}

struct Bound {
    code: Vec<Code>,
    tests: Vec<Test>,
}

/// A clause, resolved against the type's fields.
struct Test {
    selector: Vec<Vec<u8>>,
    path: Vec<Step>,
    operator: Operator,
    predicate: Predicate,
}

/// Predicate on the selected value. A negated operator matches where it is false.
enum Predicate {
    Empty,
    Equals(Literal),
    Contains(Literal),
    Matches(Box<Matcher>),
    /// A pattern for which the filter has no room. It is compiled for each search.
    MatchesUncompiled(Box<Tree>),
}

/// Compiled size that the remaining regular expressions of a filter may have.
struct RegexRoom {
    bytes: usize,
    /// True if a pattern without room is an error.
    is_strict: bool,
}

impl RegexRoom {
    fn new(is_strict: bool) -> Self {
        Self { bytes: FILTER_REGEX_BYTES_MAX, is_strict }
    }

    /// Takes room for a pattern. Returns false if there is none.
    fn take(&mut self, pattern: &Tree) -> Result<bool, FilterError> {
        let Some(left) = self.bytes.checked_sub(pattern.compiled_bytes()) else {
            return if self.is_strict { Err(FilterError::RegexesTooBig) } else { Ok(false) };
        };
        self.bytes = left;
        Ok(true)
    }
}

/// Checks the syntax of an expression, without a type. Consul does so for a filter that it only stores.
///
/// # Errors
/// [`FilterError::Syntax`], [`FilterError::TooLong`] or [`FilterError::TooDeep`].
pub fn check_syntax(text: impl AsRef<[u8]>) -> Result<(), FilterError> {
    parse(text.as_ref()).map(|_| ())
}

/// Checks the syntax of an expression and every limit of [`Filter::compile`], without a type, and compiles nothing. A malformed
/// regular expression passes, as it does in [`check_syntax`].
///
/// # Errors
/// [`FilterError::Syntax`], or an error that [exceeds a limit](FilterError::exceeds_limit).
pub fn check_limits(text: impl AsRef<[u8]>) -> Result<(), FilterError> {
    let mut room = RegexRoom::new(true);
    for Clause { operator, value, .. } in parse(text.as_ref())?.clauses {
        let (Operator::Matches | Operator::NotMatches, Some(pattern)) = (operator, value) else { continue };
        match goregex::parse_clause(&pattern) {
            Ok(pattern) => _ = room.take(&pattern)?,
            Err(error) if error.exceeds_limit() => return Err(error),
            Err(_) => {}
        }
    }
    Ok(())
}

fn parse(text: &[u8]) -> Result<Program, FilterError> {
    if text.len() > EXPRESSION_BYTES_MAX {
        return Err(FilterError::TooLong { length: text.len() });
    }
    let tree = peg::parse(text)?;
    Ok(Program::new(text, &tree))
}

impl<T: Selectable<S> + ?Sized, S: 'static> Filter<T, S> {
    /// Compiles an expression. Checks its selectors, operators and values, in the order of the text.
    ///
    /// # Errors
    /// [`FilterError`]; its text is go-bexpr's.
    pub fn compile(text: impl AsRef<[u8]>) -> Result<Self, FilterError> {
        Self::compile_in(text.as_ref(), &mut RegexRoom::new(true))
    }

    /// Compiles an expression that was accepted and stored earlier, and must go on working. Regular expressions beyond
    /// [`FILTER_REGEX_BYTES_MAX`] are no error: each is compiled when it is needed, and dropped again.
    ///
    /// The work is counted in `evaluation`. If that exhausts it, its next use fails.
    ///
    /// # Errors
    /// The same errors as [`Self::compile`], except [`FilterError::RegexesTooBig`].
    pub fn compile_stored(text: impl AsRef<[u8]>, evaluation: &mut Evaluation) -> Result<Self, FilterError> {
        let mut room = RegexRoom::new(false);
        let filter = Self::compile_in(text.as_ref(), &mut room);
        evaluation.count(text.as_ref().len().saturating_mul(PARSE_STEPS));
        evaluation.count_bytes(FILTER_REGEX_BYTES_MAX - room.bytes);
        filter
    }

    fn compile_in(text: &[u8], room: &mut RegexRoom) -> Result<Self, FilterError> {
        const { assert!(T::KIND.is_filterable(), "only structs with fields, and maps, can be filtered") };
        let program = parse(text)?;
        let tests =
            program.clauses.into_iter().map(|clause| Test::bind::<T, S>(clause, room)).collect::<Result<_, _>>()?;
        Ok(Self { bound: Arc::new(Bound { code: program.code, tests }), of: PhantomData })
    }

    /// Compiles the `Filter` of a query as [`Self::compile`] does; `None` for an empty text, which means no filter.
    ///
    /// # Errors
    /// [`FilterError`]; an answer to a peer puts [`crate::CREATE_PREFIX`] before its text.
    pub fn for_query(text: impl AsRef<[u8]>) -> Result<Option<Self>, FilterError> {
        if text.as_ref().is_empty() { Ok(None) } else { Self::compile(text).map(Some) }
    }

    /// Returns true if the item matches the expression.
    ///
    /// # Errors
    /// [`EvalError`], for an item with a value missing where a selector leads through, or one that takes more steps than
    /// an [`Evaluation`] has.
    pub fn matches(&self, item: &T) -> Result<bool, EvalError> {
        self.matches_in(item, &mut Evaluation::new())
    }

    /// Like [`Self::matches`], as a part of an evaluation over many items or filters, which share its steps and buffers.
    ///
    /// # Errors
    /// The same errors as [`Self::matches`].
    pub fn matches_in(&self, item: &T, evaluation: &mut Evaluation) -> Result<bool, EvalError> {
        let Bound { code, tests } = &*self.bound;
        let mut truth = false;
        let mut at = 0;
        while let Some(step) = code.get(at) {
            at += 1;
            match *step {
                Code::Match(index) => truth = tests[index].matches(item.value(), evaluation)?,
                Code::Not => truth = !truth,
                Code::SkipIf { when, to } if truth == when => at = to,
                Code::SkipIf { .. } => {}
            }
        }
        evaluation.spend(at)?;
        Ok(truth)
    }

    /// Keeps the items that match, in their order, in one [`Evaluation`].
    ///
    /// # Errors
    /// The first [`EvalError`]; what is left in `items` then is of no use.
    pub fn retain<I: std::borrow::Borrow<T>>(&self, items: &mut Vec<I>) -> Result<(), EvalError> {
        let (mut failed, mut evaluation) = (None, Evaluation::new());
        items.retain(|item| {
            failed.is_none()
                && self
                    .matches_in(item.borrow(), &mut evaluation)
                    .unwrap_or_else(|error| failed.replace(error).is_some())
        });
        failed.map_or(Ok(()), Err)
    }
}

impl<T: ?Sized, S: 'static> Clone for Filter<T, S> {
    fn clone(&self) -> Self {
        Self { bound: Arc::clone(&self.bound), of: PhantomData }
    }
}

/// Leaves out the values, which may be private.
impl<T: ?Sized, S: 'static> fmt::Debug for Filter<T, S> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Filter").field("clauses", &self.bound.tests.len()).finish_non_exhaustive()
    }
}

fn show(selector: &[Vec<u8>]) -> String {
    gotext::quote(selector.join(&b'.'))
}

impl Test {
    fn bind<T: Selectable<S> + ?Sized, S: 'static>(clause: Clause, room: &mut RegexRoom) -> Result<Self, FilterError> {
        let Clause { selector, operator, value } = clause;
        let mut kind = T::KIND;
        let mut path = Vec::with_capacity(selector.len());
        for (index, name) in selector.iter().enumerate() {
            let selected =
                kind.select(name).ok_or_else(|| FilterError::Selector { selector: show(&selector[..=index]) })?;
            path.push(selected.step);
            kind = selected.kind;
        }
        if !kind.supports(operator) {
            let operator = gotext::quote(operator.to_string());
            return Err(FilterError::Operator { operator, selector: show(&selector) });
        }
        let predicate = match value {
            None => Predicate::Empty,
            Some(raw) => {
                let literal = number::coerce(&raw, &kind.of_literal()).map_err(|why| FilterError::Value {
                    value: gotext::quote(&raw),
                    selector: show(&selector),
                    why,
                })?;
                Predicate::new(operator, literal, &raw, room)?
            }
        };
        Ok(Self { selector, path, operator, predicate })
    }

    fn is_negated(&self) -> bool {
        use Operator::{IsNotEmpty, NotEqual, NotIn, NotMatches};
        matches!(self.operator, NotEqual | NotIn | IsNotEmpty | NotMatches)
    }

    fn matches<S: 'static>(&self, value: Value<'_, S>, evaluation: &mut Evaluation) -> Result<bool, EvalError> {
        self.walk(value, &self.path, evaluation)
    }

    fn walk<S: 'static>(
        &self,
        value: Value<'_, S>,
        path: &[Step],
        evaluation: &mut Evaluation,
    ) -> Result<bool, EvalError> {
        evaluation.spend(VISIT_STEPS)?;
        let Some((step, rest)) = path.split_first() else {
            let truth = self.predicate.of(value, evaluation)?;
            return Ok(truth.ok_or_else(|| self.eval_error(&value))? != self.is_negated());
        };
        match (value, step) {
            (Value::Struct(item), Step::Field(index)) => self.walk(item.field(*index), rest, evaluation),
            (Value::Map(map), Step::Key(key)) => match key.as_deref().map_or(Value::Absent, |key| map.entry(key)) {
                Value::Absent => Ok(self.matches_missing_key()),
                value => self.walk(value, rest, evaluation),
            },
            (Value::List(list), _) => {
                for index in 0..list.count() {
                    if self.walk(list.element(index), path, evaluation)? {
                        return Ok(true);
                    }
                }
                Ok(false)
            }
            (value, _) => Err(self.eval_error(&value)),
        }
    }

    /// Result for a map without the selected key, as in go-bexpr: even `matches` is then true.
    fn matches_missing_key(&self) -> bool {
        !matches!(self.operator, Operator::Equal | Operator::IsNotEmpty | Operator::In)
    }

    fn eval_error<S: 'static>(&self, value: &Value<'_, S>) -> EvalError {
        let selector = show(&self.selector);
        match value {
            Value::Absent => EvalError::Absent { selector },
            _ => EvalError::Kind { selector },
        }
    }
}

impl Predicate {
    fn new(operator: Operator, literal: Literal, raw: &[u8], room: &mut RegexRoom) -> Result<Self, FilterError> {
        Ok(match operator {
            Operator::Matches | Operator::NotMatches => {
                let pattern = goregex::parse_clause(raw)?;
                if room.take(&pattern)? {
                    Self::Matches(Box::new(Matcher::new(&pattern)))
                } else {
                    Self::MatchesUncompiled(Box::new(pattern))
                }
            }
            Operator::In | Operator::NotIn => Self::Contains(literal),
            _ => Self::Equals(literal),
        })
    }

    /// Evaluates the predicate; `None` if it does not apply to such a value.
    fn of<S: 'static>(&self, value: Value<'_, S>, evaluation: &mut Evaluation) -> Result<Option<bool>, Exhausted> {
        if let Self::Equals(Literal::Str(literal)) | Self::Contains(Literal::Str(literal)) = self {
            evaluation.count_bytes(literal.len());
        }
        Ok(match (self, value) {
            (Self::Empty, Value::Map(map)) => Some(map.is_empty()),
            (Self::Empty, Value::List(list)) => Some(list.count() == 0),
            (Self::Equals(literal), value) => equal(literal, value),
            (Self::Matches(pattern), Value::Str(text)) => Some(pattern.is_match(text, evaluation)?),
            (Self::MatchesUncompiled(pattern), Value::Str(text)) => {
                evaluation.count_bytes(pattern.compiled_bytes());
                Some(Matcher::new(pattern).is_match(text, evaluation)?)
            }
            (Self::Contains(Literal::Str(part)), Value::Str(text)) => Some(contains(text, part, evaluation)?),
            (Self::Contains(Literal::Str(key)), Value::Map(map)) => {
                Some(std::str::from_utf8(key).is_ok_and(|key| map.has(key)))
            }
            (Self::Contains(literal), Value::List(list)) => {
                evaluation.spend(list.count().saturating_mul(VISIT_STEPS))?;
                let mut answers = (0..list.count()).map(|index| equal(literal, list.element(index)));
                answers.try_fold(false, |found, answer| Some(found || answer?))
            }
            _ => None,
        })
    }
}

fn equal<S: 'static>(literal: &Literal, value: Value<'_, S>) -> Option<bool> {
    match (literal, value) {
        (Literal::Bool(literal), Value::Bool(value)) => Some(*literal == value),
        (Literal::Int(literal), Value::Int(value)) => Some(*literal == value),
        (Literal::Uint(literal), Value::Uint(value)) => Some(*literal == value),
        (Literal::Float(literal), Value::Float(value)) => Some(*literal == value),
        (Literal::Str(literal), Value::Str(value)) => Some(literal == value.as_bytes()),
        _ => None,
    }
}

fn contains(text: &str, part: &[u8], evaluation: &mut Evaluation) -> Result<bool, Exhausted> {
    if let Ok(part) = std::str::from_utf8(part) {
        evaluation.count(SEARCH_STEPS);
        evaluation.count_bytes(text.len());
        return Ok(text.contains(part));
    }
    // A part that begins or ends inside a character can still be in a valid text. This search compares at every position.
    evaluation.spend(text.len().saturating_mul(1 + part.len() / 64))?;
    Ok(text.as_bytes().windows(part.len()).any(|window| window == part))
}
