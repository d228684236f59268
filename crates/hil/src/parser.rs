//! From a text to a program, by precedence climbing.
use crate::{NESTING_MAX, Step, TemplateError, Value, place, token::Token, too_deep};

/// Binary operators, the loosest first.
const PRECEDENCE: [&[&str]; 6] =
    [&["||"], &["&&"], &["==", "!="], &["<", "<=", ">", ">="], &["+", "-"], &["*", "/", "%"]];

type Parsed<T = ()> = Result<T, TemplateError>;

pub(crate) fn parse(source: &str) -> Parsed<Vec<(usize, Step)>> {
    let mut parser = Parser { source, at: 0, depth: 0, program: Vec::new() };
    parser.text(false)?;
    Ok(parser.program)
}

struct Parser<'a> {
    source: &'a str,
    at: usize,
    depth: usize,
    program: Vec<(usize, Step)>,
}

impl<'a> Parser<'a> {
    /// Parses literals and `${…}` up to the end, or up to and with the closing quote.
    fn text(&mut self, quoted: bool) -> Parsed {
        let (start, mut parts) = (self.at, 1);
        while self.literal(quoted)? {
            self.expression()?;
            self.close("}")?;
            parts += 2;
        }
        self.program.push((start, Step::Concatenate(parts)));
        Ok(())
    }

    /// Parses a literal and its terminator. True if that is `${`.
    fn literal(&mut self, quoted: bool) -> Parsed<bool> {
        let (start, mut text, mut bad_escape) = (self.at, String::new(), None);
        let terminator = loop {
            let mut ahead = self.source[self.at..].chars();
            let (meant, length) = match (ahead.next(), ahead.next()) {
                (None, _) if quoted => {
                    return Err(self.unexpected(start, "\"${\"", Token::Invalid(&self.source[start..])));
                }
                (None, _) => break "",
                (Some('"'), _) if quoted => break "\"",
                (Some('$'), Some('{')) => break "${",
                (Some('$'), Some('$')) => ('$', 2),
                (Some('\\'), Some('n')) if quoted => ('\n', 2),
                (Some('\\'), Some(escaped @ ('\\' | '"'))) if quoted => (escaped, 2),
                (Some('\\'), _) if quoted => {
                    bad_escape.get_or_insert(self.at);
                    ('\\', 1)
                }
                (Some(plain), _) => (plain, plain.len_utf8()),
            };
            text.push(meant);
            self.at += length;
        };
        if let Some(at) = bad_escape {
            let fault = if at + 1 == self.at { "unfinished" } else { "invalid" };
            return Err(self.error(at, &format!("{fault} backslash escape sequence")));
        }
        self.at += terminator.len();
        self.program.push((start, Step::Constant(Value::Text(text))));
        Ok(terminator == "${")
    }

    fn expression(&mut self) -> Parsed {
        self.nested(|parser| {
            let (start, _) = parser.peek();
            parser.operations(0)?;
            if parser.take("?") {
                parser.expression()?;
                parser.require(":", ":")?;
                parser.expression()?;
                parser.program.push((start, Step::Choose));
            }
            Ok(())
        })
    }

    /// Parses operands that are joined by operators of `loosest` or a later level.
    fn operations(&mut self, loosest: usize) -> Parsed {
        let (start, _) = self.peek();
        self.operand()?;
        while let (_, Token::Sign(sign)) = self.peek()
            && let Some(level) = PRECEDENCE.iter().position(|signs| signs.contains(&sign))
            && level >= loosest
        {
            self.at += sign.len();
            self.operations(level + 1)?;
            self.program.push((start, Step::Operator(sign)));
        }
        Ok(())
    }

    fn operand(&mut self) -> Parsed {
        let (start, token) = self.peek();
        self.at += token.text().len();
        let too_large =
            |what: &str| self.error(start, &format!("{what}: parsing \"{}\": value out of range", token.text()));
        let constant = match token {
            Token::Sign("(") => return self.expression().and_then(|()| self.close(")")),
            Token::Sign("\"") => return self.text(true),
            Token::Sign("-") => return self.unary(start, Value::Int(0), "-"),
            Token::Sign("!") => return self.unary(start, Value::Bool(false), "=="),
            Token::Name(word @ ("true" | "false")) => Value::Bool(word == "true"),
            Token::Name(name) => {
                return if self.take("(") { self.call(start, name) } else { self.variable(start, name) };
            }
            Token::Integer(text) => Value::Int(text.parse().map_err(|_| too_large("invalid integer: strconv.Atoi"))?),
            Token::Float(text) => match text.parse::<f64>() {
                Ok(number) if number.is_finite() => Value::Float(number),
                _ => return Err(too_large("invalid float: strconv.ParseFloat")),
            },
            _ => return Err(self.unexpected(start, "expression", token)),
        };
        self.program.push((start, Step::Constant(constant)));
        Ok(())
    }

    /// Parses the operand of a prefix that stands for `left sign`.
    fn unary(&mut self, start: usize, left: Value, sign: &'static str) -> Parsed {
        self.program.push((start, Step::Constant(left)));
        self.nested(Self::operand)?;
        self.program.push((start, Step::Operator(sign)));
        Ok(())
    }

    fn call(&mut self, start: usize, function: &str) -> Parsed {
        let mut arguments = 0;
        while (arguments == 0 || self.take(",")) && self.peek().1 != Token::Sign(")") {
            self.expression()?;
            arguments += 1;
        }
        self.program.push((start, Step::Call { function: function.into(), arguments }));
        self.close(")")
    }

    fn variable(&mut self, start: usize, name: &str) -> Parsed {
        self.program.push((start, Step::Variable(name.into())));
        let (bracket, _) = self.peek();
        if self.take("[") {
            self.expression()?;
            self.close("]")?;
            self.program.push((bracket, Step::Index));
        }
        Ok(())
    }

    fn nested(&mut self, parse: fn(&mut Self) -> Parsed) -> Parsed {
        if self.depth == NESTING_MAX {
            return Err(self.error(self.at, &too_deep()));
        }
        self.depth += 1;
        parse(self)?;
        self.depth -= 1;
        Ok(())
    }

    /// Skips white space, and returns the next token with its offset.
    fn peek(&mut self) -> (usize, Token<'a>) {
        let rest = self.source[self.at..].trim_start_matches([' ', '\t', '\r', '\n']);
        self.at = self.source.len() - rest.len();
        (self.at, Token::first_of(rest))
    }

    fn take(&mut self, sign: &'static str) -> bool {
        let is_next = self.peek().1 == Token::Sign(sign);
        if is_next {
            self.at += sign.len();
        }
        is_next
    }

    fn close(&mut self, bracket: &'static str) -> Parsed {
        self.require(bracket, &Token::Sign(bracket).to_string())
    }

    fn require(&mut self, sign: &'static str, shown: &str) -> Parsed {
        let (at, found) = self.peek();
        if self.take(sign) { Ok(()) } else { Err(self.unexpected(at, shown, found)) }
    }

    fn unexpected(&self, at: usize, expected: &str, found: Token<'_>) -> TemplateError {
        self.error(at, &format!("expected {expected} but found {found}"))
    }

    fn error(&self, at: usize, message: &str) -> TemplateError {
        let (line, column) = place(self.source, at);
        TemplateError(format!("parse error at {line}:{column}: {message}"))
    }
}
