//! Parses a template into texts and actions, which stand between `{{` and `}}`.
use crate::sockaddr::{TemplateError, function::Function};

/// Longest template, in bytes.
pub const TEMPLATE_BYTES_MAX: usize = 16 << 10;

/// Deepest nesting of blocks and parentheses.
pub const DEPTH_MAX: usize = 32;

pub(crate) enum Node {
    Text(String),
    /// A pipeline whose value is printed, unless it declares a variable.
    Print(Pipeline),
    Block(Block),
}

/// `if`, `with` or `range`, up to its `end`.
pub(crate) struct Block {
    pub(crate) kind: Kind,
    pub(crate) on: Pipeline,
    pub(crate) then: Vec<Node>,
    pub(crate) otherwise: Vec<Node>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Kind {
    If,
    With,
    Range,
}

/// Commands, each of which passes its value on to the next.
pub(crate) struct Pipeline {
    /// Variables that get the value: one, or in a `range` two.
    pub(crate) names: Vec<String>,
    /// True if it declares the variables (`:=`), false if it assigns them (`=`).
    pub(crate) declares: bool,
    pub(crate) commands: Vec<Vec<Operand>>,
}

pub(crate) enum Operand {
    Dot,
    Variable(String),
    Function(&'static Function),
    Text(String),
    Int(i64),
    Bool(bool),
    Nested(Pipeline),
    /// A field of the operand before it.
    Field(Box<Operand>, String),
}

#[derive(Clone, Debug, PartialEq)]
enum Token {
    Word(String),
    Variable(String),
    Field(String),
    Text(String),
    Int(i64),
    /// `.`, `|`, `(`, `)`, `,`, `=`; `:` is `:=`.
    Sign(char),
    /// `}}`
    End,
}

/// Parses a template.
pub(crate) fn parse(text: &str) -> Result<Vec<Node>, TemplateError> {
    if text.len() > TEMPLATE_BYTES_MAX {
        return Err(TemplateError::failed(format!("an address template has at most {TEMPLATE_BYTES_MAX} bytes")));
    }
    let mut parser = Parser { text, at: 0, depth: 0, trims: false };
    let (nodes, end) = parser.nodes()?;
    match end {
        None => Ok(nodes),
        Some(word) => Err(parser.error(format!("{word} without what it belongs to"))),
    }
}

struct Parser<'t> {
    text: &'t str,
    /// Offset in bytes.
    at: usize,
    depth: usize,
    /// True if the action before ended with `-}}`.
    trims: bool,
}

impl Parser<'_> {
    fn error(&self, what: impl Into<String>) -> TemplateError {
        let at = 1 + self.text[..self.at].chars().count();
        TemplateError::Syntax { at, what: what.into() }
    }

    fn rest(&self) -> &str {
        &self.text[self.at..]
    }

    /// Parses nodes up to the next `end` or `else`, which is returned with them, or to the end of the template.
    fn nodes(&mut self) -> Result<(Vec<Node>, Option<&'static str>), TemplateError> {
        let mut nodes = Vec::new();
        loop {
            let start = self.rest().find("{{");
            let mut text = &self.rest()[..start.unwrap_or(self.rest().len())];
            let length = text.len();
            if self.trims {
                text = text.trim_start();
            }
            let Some(start) = start else {
                nodes.push(Node::Text(text.to_owned()));
                self.at += length;
                return Ok((nodes, None));
            };
            let trims =
                self.rest()[start + 2..].strip_prefix('-').is_some_and(|rest| rest.starts_with(char::is_whitespace));
            nodes.push(Node::Text(if trims { text.trim_end() } else { text }.to_owned()));
            self.at += start + if trims { 3 } else { 2 };
            if self.comment()? {
                continue;
            }
            match self.peek()? {
                Token::Word(word) if word == "end" => {
                    self.next()?;
                    self.demand(&Token::End, "nothing more after end")?;
                    return Ok((nodes, Some("end")));
                }
                Token::Word(word) if word == "else" => {
                    self.next()?;
                    return Ok((nodes, Some("else"))); // what follows it is read by its block
                }
                Token::Word(word) => match word.as_str() {
                    "if" => nodes.push(self.block(Kind::If)?),
                    "with" => nodes.push(self.block(Kind::With)?),
                    "range" => nodes.push(self.block(Kind::Range)?),
                    _ => nodes.push(self.print()?),
                },
                _ => nodes.push(self.print()?),
            }
        }
    }

    fn print(&mut self) -> Result<Node, TemplateError> {
        let pipeline = self.pipeline()?;
        self.demand(&Token::End, "}}")?;
        Ok(Node::Print(pipeline))
    }

    /// Skips a comment, which is a separate action.
    fn comment(&mut self) -> Result<bool, TemplateError> {
        let blank = self.rest().len() - self.rest().trim_start().len();
        if !self.rest()[blank..].starts_with("/*") {
            return Ok(false);
        }
        let length = self.rest().find("*/").ok_or_else(|| self.error("a comment without its end"))?;
        self.at += length + 2;
        self.demand(&Token::End, "}} after the comment")?;
        Ok(true)
    }

    fn deeper(&mut self) -> Result<(), TemplateError> {
        self.depth += 1;
        if self.depth > DEPTH_MAX { Err(self.error(format!("more than {DEPTH_MAX} levels"))) } else { Ok(()) }
    }

    /// A block after the word that begins it has been seen.
    fn block(&mut self, kind: Kind) -> Result<Node, TemplateError> {
        self.deeper()?;
        self.next()?;
        let on = self.pipeline()?;
        self.demand(&Token::End, "}}")?;
        let (then, mut end) = self.nodes()?;
        let mut otherwise = Vec::new();
        if end == Some("else") {
            match self.peek()? {
                Token::Word(word) if word == "if" || word == "with" => {
                    // The inner block's `end` closes this one as well.
                    let inner = self.block(if word == "if" { Kind::If } else { Kind::With })?;
                    self.depth -= 1;
                    return Ok(Node::Block(Block { kind, on, then, otherwise: vec![inner] }));
                }
                _ => self.demand(&Token::End, "}} or if after else")?,
            }
            (otherwise, end) = self.nodes()?;
        }
        if end != Some("end") {
            return Err(self.error("a block without its end"));
        }
        self.depth -= 1;
        Ok(Node::Block(Block { kind, on, then, otherwise }))
    }

    fn pipeline(&mut self) -> Result<Pipeline, TemplateError> {
        let (names, declares) = self.names()?;
        let mut commands = vec![Vec::new()];
        loop {
            match self.peek()? {
                Token::End | Token::Sign(')') => break,
                Token::Sign('|') => {
                    self.next()?;
                    commands.push(Vec::new());
                }
                _ => {
                    let operand = self.operand()?;
                    if let Some(command) = commands.last_mut() {
                        command.push(operand);
                    }
                }
            }
        }
        if commands.iter().any(Vec::is_empty) {
            return Err(self.error("a value or a function is missing"));
        }
        Ok(Pipeline { names, declares, commands })
    }

    /// `$x :=`, `$x =` or `$i, $x :=`, if the pipeline begins so.
    fn names(&mut self) -> Result<(Vec<String>, bool), TemplateError> {
        let before = self.at;
        let mut names = Vec::new();
        while let Token::Variable(name) = self.next()? {
            names.push(name);
            match self.next()? {
                Token::Sign(sign @ (':' | '=')) => return Ok((names, sign == ':')),
                Token::Sign(',') if names.len() == 1 => {}
                _ => break,
            }
        }
        self.at = before;
        Ok((Vec::new(), false))
    }

    fn operand(&mut self) -> Result<Operand, TemplateError> {
        self.at += self.rest().len() - self.rest().trim_start().len();
        let at = self.at;
        let mut operand = match self.next()? {
            Token::Text(text) => return Ok(Operand::Text(text)),
            Token::Int(number) => return Ok(Operand::Int(number)),
            Token::Word(word) if word == "true" || word == "false" => return Ok(Operand::Bool(word == "true")),
            Token::Word(word) => {
                let Some(function) = Function::named(&word) else {
                    self.at = at;
                    return Err(self
                        .error(format!("{word:?} is no function of address templates; a text has quotes around it")));
                };
                return Ok(Operand::Function(function));
            }
            Token::Sign('.') => Operand::Dot,
            Token::Field(name) => Operand::Field(Box::new(Operand::Dot), name),
            Token::Variable(name) => Operand::Variable(name),
            Token::Sign('(') => {
                self.deeper()?;
                let pipeline = self.pipeline()?;
                self.demand(&Token::Sign(')'), ")")?;
                self.depth -= 1;
                Operand::Nested(pipeline)
            }
            _ => {
                self.at = at;
                return Err(self.error("a value belongs here"));
            }
        };
        // `$x.Name`, without a blank between them.
        while self.rest().starts_with('.') {
            let Token::Field(name) = self.next()? else { return Err(self.error("the name of a field is missing")) };
            operand = Operand::Field(Box::new(operand), name);
        }
        Ok(operand)
    }

    fn demand(&mut self, token: &Token, what: &str) -> Result<(), TemplateError> {
        let at = self.at;
        if self.next()? == *token {
            return Ok(());
        }
        self.at = at;
        Err(self.error(format!("expected {what}")))
    }

    fn peek(&mut self) -> Result<Token, TemplateError> {
        let (at, trims) = (self.at, self.trims);
        let token = self.next();
        (self.at, self.trims) = (at, trims);
        token
    }

    fn next(&mut self) -> Result<Token, TemplateError> {
        let blank = self.rest().len() - self.rest().trim_start().len();
        self.at += blank;
        for (end, trims) in [("-}}", true), ("}}", false)] {
            if self.rest().starts_with(end) && (blank > 0 || !trims) {
                self.at += end.len();
                self.trims = trims;
                return Ok(Token::End);
            }
        }
        let rest = self.rest();
        let Some(letter) = rest.chars().next() else { return Err(self.error("}} is missing")) };
        let is_name = |letter: char| letter.is_alphanumeric() || letter == '_';
        let name = |from: usize| {
            rest[from..].find(|letter| !is_name(letter)).map_or(&rest[from..], |end| &rest[from..from + end])
        };
        let (token, length) = match letter {
            '"' => self.quoted()?,
            '`' => {
                let end = rest[1..].find('`').ok_or_else(|| self.error("a text without its last `"))?;
                (Token::Text(rest[1..=end].to_owned()), end + 2)
            }
            '$' => (Token::Variable(name(1).to_owned()), 1 + name(1).len()),
            '.' if !name(1).is_empty() => (Token::Field(name(1).to_owned()), 1 + name(1).len()),
            ':' if rest.starts_with(":=") => (Token::Sign(':'), 2),
            '.' | '|' | '(' | ')' | ',' | '=' => (Token::Sign(letter), 1),
            '+' | '-' | '0'..='9' => {
                let digits = name(1);
                let number = rest[..1 + digits.len()].parse().map_err(|_| self.error("this is no whole number"))?;
                (Token::Int(number), 1 + digits.len())
            }
            _ if is_name(letter) => (Token::Word(name(0).to_owned()), name(0).len()),
            _ => return Err(self.error(format!("{letter:?} does not belong here"))),
        };
        self.at += length;
        Ok(token)
    }

    /// A text in quotes, with Go's escapes.
    fn quoted(&self) -> Result<(Token, usize), TemplateError> {
        let rest = self.rest();
        let mut text = String::new();
        let mut letters = rest.char_indices().skip(1);
        while let Some((at, letter)) = letters.next() {
            match letter {
                '"' => return Ok((Token::Text(text), at + 1)),
                '\n' => break,
                '\\' => match letters.next().map(|(_, letter)| letter) {
                    Some('n') => text.push('\n'),
                    Some('t') => text.push('\t'),
                    Some(letter @ ('"' | '\\' | '\'')) => text.push(letter),
                    _ => return Err(self.error("after \\ in a text there is n, t, \" or \\; `…` needs no \\")),
                },
                letter => text.push(letter),
            }
        }
        Err(self.error("a text without its last \""))
    }
}
