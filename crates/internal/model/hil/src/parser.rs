//! Compiles a template to a program, by precedence climbing. Unfinished expressions are kept on the heap, so that deep nesting cannot
//! overflow the stack.
use crate::{Step, TemplateError, Value, place, token::Token, too_deep};

/// Binary operators, the loosest first.
const PRECEDENCE: [&[&str]; 6] =
    [&["||"], &["&&"], &["==", "!="], &["<", "<=", ">", ">="], &["+", "-"], &["*", "/", "%"]];

type Parsed<T = ()> = Result<T, TemplateError>;

pub(crate) fn parse(source: &str, depth_max: usize) -> Parsed<Vec<(usize, Step)>> {
    let pending = vec![Goal::Text { start: 0, parts: 1, quoted: false }];
    let mut parser = Parser { source, at: 0, depth: 0, depth_max, pending, program: Vec::new() };
    while let Some(goal) = parser.pending.pop() {
        parser.reach(goal)?;
    }
    Ok(parser.program)
}

/// Part of the grammar that is still to be parsed. `start` is the offset at which its expression began.
enum Goal<'a> {
    /// Literals and `${…}` up to the end, or up to and with the closing quote.
    Text {
        start: usize,
        parts: usize,
        quoted: bool,
    },
    Expression,
    /// The `? a : b` that may follow a condition.
    Choice {
        start: usize,
    },
    /// Operands that are joined by operators of this or a later level.
    Operations(usize),
    /// The rest of such a chain, after an operand.
    Operators {
        start: usize,
        loosest: usize,
    },
    Operand,
    /// The rest of a call, after this many arguments.
    Arguments {
        start: usize,
        function: &'a str,
        count: usize,
    },
    Colon,
    Close(&'static str),
    Emit(usize, Step),
    /// The end of one level of nesting.
    Ascend,
}

struct Parser<'a> {
    source: &'a str,
    at: usize,
    depth: usize,
    depth_max: usize,
    /// Goals, the next one last.
    pending: Vec<Goal<'a>>,
    program: Vec<(usize, Step)>,
}

impl<'a> Parser<'a> {
    fn reach(&mut self, goal: Goal<'a>) -> Parsed {
        match goal {
            Goal::Text { start, parts, quoted } => {
                if self.literal(quoted)? {
                    self.then([Goal::Expression, Goal::Close("}"), Goal::Text { start, parts: parts + 2, quoted }]);
                } else {
                    self.program.push((start, Step::Concatenate(parts)));
                }
            }
            Goal::Expression => {
                self.descend()?;
                let (start, _) = self.peek();
                self.then([Goal::Operations(0), Goal::Choice { start }, Goal::Ascend]);
            }
            Goal::Choice { start } => {
                if self.take("?") {
                    self.then([Goal::Expression, Goal::Colon, Goal::Expression, Goal::Emit(start, Step::Choose)]);
                }
            }
            Goal::Operations(loosest) => {
                let (start, _) = self.peek();
                self.then([Goal::Operand, Goal::Operators { start, loosest }]);
            }
            Goal::Operators { start, loosest } => self.operator(start, loosest),
            Goal::Operand => self.operand()?,
            Goal::Arguments { start, function, count } => self.argument(start, function, count),
            Goal::Colon => self.require(":", ":")?,
            Goal::Close(bracket) => self.require(bracket, &Token::Sign(bracket).to_string())?,
            Goal::Emit(at, step) => self.program.push((at, step)),
            Goal::Ascend => self.depth -= 1,
        }
        Ok(())
    }

    /// Makes these goals the next ones, in their order.
    fn then<const N: usize>(&mut self, goals: [Goal<'a>; N]) {
        self.pending.extend(goals.into_iter().rev());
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

    fn operator(&mut self, start: usize, loosest: usize) {
        if let (_, Token::Sign(sign)) = self.peek()
            && let Some(level) = PRECEDENCE.iter().position(|signs| signs.contains(&sign))
            && level >= loosest
        {
            self.at += sign.len();
            let rest = Goal::Operators { start, loosest };
            self.then([Goal::Operations(level + 1), Goal::Emit(start, Step::Operator(sign)), rest]);
        }
    }

    fn operand(&mut self) -> Parsed {
        let (start, token) = self.peek();
        self.at += token.text().len();
        let too_large =
            |what: &str| self.error(start, &format!("{what}: parsing \"{}\": value out of range", token.text()));
        let constant = |value| Goal::Emit(start, Step::Constant(value));
        match token {
            Token::Sign("(") => self.then([Goal::Expression, Goal::Close(")")]),
            Token::Sign("\"") => self.then([Goal::Text { start: self.at, parts: 1, quoted: true }]),
            Token::Sign("-") => self.unary(start, Value::Int(0), "-")?,
            Token::Sign("!") => self.unary(start, Value::Bool(false), "==")?,
            Token::Name(word @ ("true" | "false")) => self.then([constant(Value::Bool(word == "true"))]),
            Token::Name(name) => self.name(start, name),
            Token::Integer(text) => {
                let number = text.parse().map_err(|_| too_large("invalid integer: strconv.Atoi"))?;
                self.then([constant(Value::Int(number))]);
            }
            Token::Float(text) => match text.parse::<f64>() {
                Ok(number) if number.is_finite() => self.then([constant(Value::Float(number))]),
                _ => return Err(too_large("invalid float: strconv.ParseFloat")),
            },
            _ => return Err(self.unexpected(start, "expression", token)),
        }
        Ok(())
    }

    /// Parses the operand of a prefix that stands for `left sign`.
    fn unary(&mut self, start: usize, left: Value, sign: &'static str) -> Parsed {
        self.program.push((start, Step::Constant(left)));
        self.descend()?;
        self.then([Goal::Operand, Goal::Ascend, Goal::Emit(start, Step::Operator(sign))]);
        Ok(())
    }

    /// Parses what follows a name: the arguments of a function, or the index of a variable.
    fn name(&mut self, start: usize, name: &'a str) {
        if self.take("(") {
            return self.argument(start, name, 0);
        }
        self.program.push((start, Step::Variable(name.into())));
        let (bracket, _) = self.peek();
        if self.take("[") {
            self.then([Goal::Expression, Goal::Close("]"), Goal::Emit(bracket, Step::Index)]);
        }
    }

    fn argument(&mut self, start: usize, function: &'a str, count: usize) {
        if (count == 0 || self.take(",")) && self.peek().1 != Token::Sign(")") {
            self.then([Goal::Expression, Goal::Arguments { start, function, count: count + 1 }]);
        } else {
            self.then([
                Goal::Emit(start, Step::Call { function: function.into(), arguments: count }),
                Goal::Close(")"),
            ]);
        }
    }

    fn descend(&mut self) -> Parsed {
        if self.depth == self.depth_max {
            return Err(self.error(self.at, &too_deep()));
        }
        self.depth += 1;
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
