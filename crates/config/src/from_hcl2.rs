//! HCL 2, with the line of every key.
//!
//! Only literal values are supported: no variables, functions, operators or templates, which Consul's files cannot have either.
use std::collections::HashMap;

use hcl_edit::{
    Number, Span,
    expr::{Expression, ObjectKey, UnaryOperator},
    parser,
    structure::{Block, BlockLabel, Body, Structure},
    template::Element,
};

use super::tree::{Entry, Lines, Node, Value};

/// Parses HCL 2; `None` if the text is not valid, or if HCL 1 gives it another meaning, which is Consul's.
pub(super) fn parse(text: &str) -> Option<Node> {
    let body = parser::parse_body(text).ok()?;
    Reader { text, lines: Lines::of(text) }.body(&body, 1)
}

struct Reader<'a> {
    text: &'a str,
    lines: Lines,
}

impl Reader<'_> {
    fn body(&self, body: &Body, line: usize) -> Option<Node> {
        let mut entries: Vec<Entry> = Vec::new();
        let mut known = HashMap::new();
        for structure in body {
            let (name, node) = match structure {
                Structure::Attribute(attribute) => {
                    let line = self.line(attribute.key.span());
                    (attribute.key.to_string(), Node { line, value: self.value(&attribute.value, line)? })
                }
                Structure::Block(block) => self.block(block)?,
            };
            let Some(&at) = known.get(&name) else {
                known.insert(name.clone(), entries.len());
                entries.push(Entry { name, node });
                continue;
            };
            let before: &mut Entry = &mut entries[at];
            match (&mut before.node.value, node.value) {
                (Value::Blocks(all), Value::Blocks(more)) => all.extend(more),
                _ => return None, // a repeated key: the rules of HCL 1 apply
            }
        }
        Some(Node { line, value: Value::Map(entries) })
    }

    /// Converts a block to its name and body; each label becomes a level.
    fn block(&self, block: &Block) -> Option<(String, Node)> {
        let line = self.line(block.ident.span());
        let mut node = self.body(&block.body, line)?;
        for label in block.labels.iter().rev() {
            let name = match label {
                BlockLabel::Ident(name) => name.to_string(),
                BlockLabel::String(name) => name.value().clone(),
            };
            node = Node { line, value: Value::Map(vec![Entry { name, node }]) };
        }
        Some((block.ident.to_string(), Node { line, value: Value::Blocks(vec![node]) }))
    }

    fn value(&self, expression: &Expression, line: usize) -> Option<Value> {
        Some(match expression {
            Expression::Null(_) => Value::Null,
            Expression::Bool(yes) => Value::Bool(*yes.value()),
            Expression::Number(written) => self.number(written.value(), 1, expression)?,
            Expression::String(text) => Value::Text(text.value().clone()),
            Expression::HeredocTemplate(heredoc) => Value::Text(literal(&heredoc.template)?),
            Expression::StringTemplate(template) => Value::Text(literal(template)?),
            Expression::Array(items) => {
                let item = |item: &Expression| {
                    let line = item.span().map_or(line, |span| self.lines.at(span.start));
                    Some(Node { line, value: self.value(item, line)? })
                };
                Value::List(items.iter().map(item).collect::<Option<_>>()?)
            }
            Expression::Object(object) => {
                let mut entries = Vec::with_capacity(object.len());
                for (key, value) in object {
                    let line = key.span().map_or(line, |span| self.lines.at(span.start));
                    let value = self.value(value.expr(), line)?;
                    entries.push(Entry { name: name(key)?, node: Node { line, value } });
                }
                Value::Map(entries)
            }
            Expression::Parenthesis(inner) => self.value(inner.inner(), line)?,
            Expression::UnaryOp(operation) if *operation.operator == UnaryOperator::Neg => match &operation.expr {
                Expression::Number(written) => self.number(written.value(), -1, &operation.expr)?,
                _ => return None,
            },
            _ => return None,
        })
    }

    fn number(&self, number: &Number, sign: i64, expression: &Expression) -> Option<Value> {
        let written = expression.span().and_then(|span| self.text.get(span)).unwrap_or_default();
        let digits = written.trim_start_matches('-');
        if digits.len() > 1 && digits.starts_with('0') && digits.bytes().all(|byte| byte.is_ascii_digit()) {
            return None; // octal in HCL 1, decimal in HCL 2: the former is Consul's meaning
        }
        let whole = number.as_i64().and_then(|number| number.checked_mul(sign));
        Some(whole.map_or_else(|| Value::Float(number.as_f64().unwrap_or(f64::NAN) * sign as f64), Value::Int))
    }

    fn line(&self, span: Option<std::ops::Range<usize>>) -> usize {
        self.lines.at(span.map_or(0, |span| span.start))
    }
}

fn name(key: &ObjectKey) -> Option<String> {
    match key {
        ObjectKey::Ident(name) | ObjectKey::Expression(Expression::Variable(name)) => Some(name.to_string()),
        ObjectKey::Expression(Expression::String(name)) => Some(name.value().clone()),
        ObjectKey::Expression(_) => None,
    }
}

/// Text of a template without variables; `None` if it has any.
fn literal<'a>(template: impl IntoIterator<Item = &'a Element>) -> Option<String> {
    template.into_iter().map(|element| element.as_literal().map(|text| text.value().as_str())).collect()
}
