//! Stack machine for the programs of templates.
//!
//! HIL reports an unknown name in preference to a wrong type, and a wrong type in preference to a wrong value. So names are checked in a
//! separate pass first. A wrong value is only recorded, and the program continues with the zero value of the same type.
use std::borrow::Cow;

use crate::{
    CHECKED_BYTES_MAX, INSERTED_BYTES_MAX, Scope, Step, Template, place, too_long,
    value::{Type, Value},
};

/// Reason for a run, which decides how much it may insert.
#[derive(Clone, Copy)]
pub(crate) enum Purpose {
    Render,
    Check,
}

pub(crate) fn run(template: &Template, scope: &dyn Scope, purpose: Purpose) -> Result<String, String> {
    for (at, step) in &template.program {
        if let Some(fault) = unresolved(step, scope) {
            let (line, column) = place(&template.source, *at);
            return Err(format!("{line}:{column}: {fault}"));
        }
    }
    let mut machine = Machine { scope, purpose, stack: Vec::new(), inserted: 0, wrong_value: None };
    for (at, step) in &template.program {
        let value = machine.step(step).map_err(|fault| {
            let (line, column) = place(&template.source, *at);
            format!("At column {column}, line {line}: {fault}")
        })?;
        machine.stack.push(value);
    }
    let text = machine.pop().into_text();
    machine.wrong_value.map_or(Ok(text), Err)
}

fn unresolved(step: &Step, scope: &dyn Scope) -> Option<String> {
    Some(match step {
        Step::Variable(name) if scope.variable(name).is_none() => format!("unknown variable accessed: {name}"),
        Step::Call { function, .. } if scope.call(function, 0).is_none() => {
            format!("unknown function called: {function}")
        }
        Step::Call { function, arguments: count @ (0 | 2..) } => {
            format!("{function}: expected 1 arguments, got {count}")
        }
        _ => return None,
    })
}

struct Machine<'a> {
    scope: &'a dyn Scope,
    purpose: Purpose,
    stack: Vec<Value>,
    inserted: usize,
    wrong_value: Option<String>,
}

impl Machine<'_> {
    fn step(&mut self, step: &Step) -> Result<Value, String> {
        match step {
            Step::Constant(value) => Ok(value.clone()),
            Step::Variable(name) => self.insert(self.scope.variable(name)),
            Step::Call { function, .. } => {
                let argument = self.pop();
                match self.convert(argument, Type::Int) {
                    Some(Value::Int(argument)) => self.insert(self.scope.call(function, argument)),
                    _ => Err(format!("{function}: argument 1 should be type int, got type bool")),
                }
            }
            Step::Index => Err("invalid index operation into non-indexable type: TypeString".into()),
            Step::Operator(sign) => self.operate(sign),
            Step::Choose => self.choose(),
            Step::Concatenate(parts) => {
                let first = self.stack.len().saturating_sub(*parts);
                Ok(Value::Text(self.stack.drain(first..).map(Value::into_text).collect()))
            }
        }
    }

    fn insert(&mut self, text: Option<Cow<'_, str>>) -> Result<Value, String> {
        let text = text.unwrap_or_default();
        self.inserted = self.inserted.saturating_add(text.len());
        match self.purpose {
            Purpose::Render if self.inserted > INSERTED_BYTES_MAX => Err(too_long()),
            Purpose::Check if self.inserted > CHECKED_BYTES_MAX => Ok(Type::Text.zero()),
            _ => Ok(Value::Text(text.into_owned())),
        }
    }

    fn operate(&mut self, sign: &str) -> Result<Value, String> {
        let (right, left) = (self.pop(), self.pop());
        let common = match sign {
            "&&" | "||" => Type::Bool,
            "==" | "!=" => left.kind(),
            _ if left.kind() == Type::Float || right.kind() == Type::Float => Type::Float,
            _ => Type::Int,
        };
        let mut operand = |position: u8, value: Value| {
            let found = value.kind().name();
            self.convert(value, common).ok_or_else(|| match sign {
                "&&" | "||" => format!("logical operators require boolean operands, not Type{found}"),
                _ => format!("operand {position} should be Type{}, got Type{found}", common.name()),
            })
        };
        let (left, right) = (operand(1, left)?, operand(2, right)?);
        self.apply(left, sign, right)
    }

    /// Applies an operator to two values of a type that it takes.
    fn apply(&mut self, left: Value, sign: &str, right: Value) -> Result<Value, String> {
        use Value::{Bool, Float, Int};
        Ok(match (left, sign, right) {
            (a, "==", b) => Bool(a == b),
            (a, "!=", b) => Bool(a != b),
            (a, "<", b) => Bool(a < b),
            (a, "<=", b) => Bool(a <= b),
            (a, ">", b) => Bool(a > b),
            (a, ">=", b) => Bool(a >= b),
            (Bool(a), "&&", Bool(b)) => Bool(a && b),
            (Bool(a), "||", Bool(b)) => Bool(a || b),
            (_, "/" | "%", Int(0)) => self.note("__builtin_IntMath: divide by zero".into(), Type::Int),
            (Int(a), "+", Int(b)) => Int(a.wrapping_add(b)),
            (Int(a), "-", Int(b)) => Int(a.wrapping_sub(b)),
            (Int(a), "*", Int(b)) => Int(a.wrapping_mul(b)),
            (Int(a), "/", Int(b)) => Int(a.wrapping_div(b)),
            (Int(a), "%", Int(b)) => Int(a.wrapping_rem(b)),
            (Float(a), "+", Float(b)) => Float(a + b),
            (Float(a), "-", Float(b)) => Float(a - b),
            (Float(a), "*", Float(b)) => Float(a * b),
            (Float(a), "/", Float(b)) => Float(a / b),
            _ => return Err("modulo cannot be used with floats".into()),
        })
    }

    fn choose(&mut self) -> Result<Value, String> {
        let (otherwise, then, condition) = (self.pop(), self.pop(), self.pop());
        let [asked, first, second] = [&condition, &then, &otherwise].map(Value::kind);
        let Some(Value::Bool(holds)) = self.convert(condition, Type::Bool) else {
            return Err(format!("condition must be type bool, not type {}", asked.lowercase()));
        };
        let common = if first == Type::Text { second } else { first };
        match (self.convert(then, common), self.convert(otherwise, common)) {
            (Some(then), Some(otherwise)) => Ok(if holds { then } else { otherwise }),
            _ => Err(format!(
                "true and false expression types must match; have type {} and type {}",
                first.lowercase(),
                second.lowercase()
            )),
        }
    }

    /// Converts a value; `None` between numbers and truth values.
    fn convert(&mut self, value: Value, to: Type) -> Option<Value> {
        match (value, to) {
            (Value::Text(text), _) => Some(
                to.parse(text)
                    .unwrap_or_else(|error| self.note(format!("__builtin_StringTo{}: {error}", to.name()), to)),
            ),
            (value, Type::Text) => Some(Value::Text(value.into_text())),
            (Value::Int(number), Type::Float) => Some(Value::Float(number as f64)),
            (Value::Float(number), Type::Int) => Some(Value::Int(number as i64)),
            (value, _) => (value.kind() == to).then_some(value),
        }
    }

    fn note(&mut self, wrong_value: String, kind: Type) -> Value {
        self.wrong_value.get_or_insert(wrong_value);
        kind.zero()
    }

    /// Takes an operand. The parser emits each before the step that takes it.
    fn pop(&mut self) -> Value {
        self.stack.pop().unwrap_or_else(|| Type::Text.zero())
    }
}
