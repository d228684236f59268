//! The `${…}` language (HIL) of bind names, claim assertions and query templates.
//!
//! An expression has variables, calls, quoted texts, numbers, arithmetic, comparisons, logic and `a ? b : c`. `$$` is a dollar
//! sign. All operands are evaluated, so a template compiles to a flat program for a stack machine.
pub mod go_number; // numbers in Go's notation
pub mod go_value; // untyped values in Go's notation
mod machine; // runs a program
mod parser; // from a text to a program
#[cfg(test)]
mod tests;
mod token; // tokens of an expression
mod value; // values and their conversions

use std::{borrow::Cow, cell::Cell, collections::BTreeMap};

use machine::Purpose;
use value::Value;

/// Deepest nesting of expressions in [`Template::parse`].
pub const NESTING_MAX: usize = 64;

/// Most bytes that variables and functions may contribute to one rendering.
pub const INSERTED_BYTES_MAX: usize = 1 << 20;

/// Most bytes that variables and functions may contribute to one [`Template::check`].
pub const CHECKED_BYTES_MAX: usize = 64 << 20;

/// Most bytes that all renderings with one [`MeteredScope`] may read from it.
pub const TOTAL_INSERTED_BYTES_MAX: usize = 32 << 20;

/// Variables and functions of a rendering.
pub trait Scope {
    /// Value of a variable; `None` if there is no such variable.
    fn variable(&self, name: &str) -> Option<Cow<'_, str>>;

    /// Result of a function of one integer; `None`, for every argument, if there is no such function.
    fn call(&self, _function: &str, _argument: i64) -> Option<Cow<'_, str>> {
        None
    }
}

impl Scope for BTreeMap<String, String> {
    fn variable(&self, name: &str) -> Option<Cow<'_, str>> {
        self.get(name).map(Cow::from)
    }
}

/// Scope that counts the bytes of the values that it gives out, for a request that renders many templates. A template can read
/// much and insert nothing, as in `${a == a}`.
#[derive(Debug)]
pub struct MeteredScope<'a, S> {
    scope: &'a S,
    bytes: Cell<usize>,
}

impl<'a, S: Scope> MeteredScope<'a, S> {
    /// Starts counting.
    pub fn new(scope: &'a S) -> Self {
        Self { scope, bytes: Cell::new(0) }
    }

    /// Checks the total. Call it after each rendering.
    ///
    /// # Errors
    /// It exceeds [`TOTAL_INSERTED_BYTES_MAX`].
    pub fn check(&self) -> Result<(), TemplateError> {
        if self.bytes.get() > TOTAL_INSERTED_BYTES_MAX { Err(TemplateError(too_much())) } else { Ok(()) }
    }

    fn count(&self, value: &str) {
        self.bytes.set(self.bytes.get().saturating_add(value.len()));
    }
}

impl<S: Scope> Scope for MeteredScope<'_, S> {
    fn variable(&self, name: &str) -> Option<Cow<'_, str>> {
        self.scope.variable(name).inspect(|value| self.count(value))
    }

    fn call(&self, function: &str, argument: i64) -> Option<Cow<'_, str>> {
        self.scope.call(function, argument).inspect(|value| self.count(value))
    }
}

/// Fault in a template, in HIL's words.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("{0}")]
pub struct TemplateError(String);

impl TemplateError {
    /// True if the template exceeds [`NESTING_MAX`], [`INSERTED_BYTES_MAX`] or [`TOTAL_INSERTED_BYTES_MAX`]. HIL has no such
    /// limits, and may accept it.
    pub fn exceeds_limit(&self) -> bool {
        self.0.ends_with(&too_deep()) || self.0.ends_with(&too_long()) || self.0 == too_much()
    }

    /// True if names and types are right and only a value is unfit, such as a text that is no number, or a divisor of zero.
    pub fn is_about_value(&self) -> bool {
        self.0.starts_with("__builtin_")
    }
}

fn too_deep() -> String {
    format!("expression is nested deeper than {NESTING_MAX} levels")
}

fn too_much() -> String {
    format!(
        "the templates read more than {TOTAL_INSERTED_BYTES_MAX} bytes of values together; use fewer or shorter ones"
    )
}

fn too_long() -> String {
    format!("inserted values are longer than {INSERTED_BYTES_MAX} bytes")
}

/// Parsed text with `${…}` in it.
#[derive(Clone, Debug)]
pub struct Template {
    source: Box<str>,
    /// Steps in postfix order, each with the offset in `source` at which its expression begins.
    program: Vec<(usize, Step)>,
}

impl Template {
    /// Parses a text.
    ///
    /// # Errors
    /// The syntax is wrong, or the nesting exceeds [`NESTING_MAX`].
    pub fn parse(text: &str) -> Result<Self, TemplateError> {
        Ok(Self { program: parser::parse(text, NESTING_MAX)?, source: text.into() })
    }

    /// Parses a text of any nesting, as HIL does.
    ///
    /// # Errors
    /// The syntax is wrong.
    pub fn parse_any_depth(text: &str) -> Result<Self, TemplateError> {
        Ok(Self { program: parser::parse(text, usize::MAX)?, source: text.into() })
    }

    /// Tells whether HIL can render the template, however long its values are. Those beyond [`CHECKED_BYTES_MAX`] count as empty.
    ///
    /// # Errors
    /// A name is unknown, or an operand is unfit.
    pub fn check(&self, scope: &impl Scope) -> Result<(), TemplateError> {
        machine::run(self, scope, Purpose::Check).map(drop).map_err(TemplateError)
    }

    /// Replaces every expression by its value.
    ///
    /// # Errors
    /// A name is unknown, an operand is unfit, or the values exceed [`INSERTED_BYTES_MAX`].
    pub fn render(&self, scope: &impl Scope) -> Result<String, TemplateError> {
        machine::run(self, scope, Purpose::Render).map_err(TemplateError)
    }
}

/// Parses and renders a text. One without `${` stays as it is, `$$` included.
///
/// # Errors
/// The errors of [`Template::parse`] and [`Template::render`].
pub fn interpolate(text: &str, scope: &impl Scope) -> Result<String, TemplateError> {
    if text.contains("${") { Template::parse(text)?.render(scope) } else { Ok(text.into()) }
}

#[derive(Clone, Debug)]
enum Step {
    Constant(Value),
    Variable(Box<str>),
    Call { function: Box<str>, arguments: usize },
    Index,
    Operator(&'static str),
    Choose,
    Concatenate(usize),
}

/// Line and column of an offset, both from 1.
fn place(source: &str, offset: usize) -> (usize, usize) {
    let before = source.get(..offset).unwrap_or(source);
    before.chars().fold((1, 1), |(line, column), c| if c == '\n' { (line + 1, 1) } else { (line, column + 1) })
}
