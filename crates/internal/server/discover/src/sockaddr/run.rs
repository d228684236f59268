//! Evaluates templates.
use crate::sockaddr::{
    Machine, TemplateError,
    syntax::{Block, Kind, Node, Operand, Pipeline, parse},
    value::Value,
};

/// Longest output of a template, in bytes.
pub const OUTPUT_BYTES_MAX: usize = 64 << 10;

/// Most commands that a template may run.
pub const STEPS_MAX: usize = 10_000;

/// Evaluates a template for a machine. A text without `{{` is returned unchanged.
///
/// # Errors
/// A syntax error, a function that fails, or a limit exceeded. A template that finds no address is no error: its output is empty.
///
/// ```
/// use proconsul_discover::sockaddr::{Flags, InterfaceAddress, Machine, expand};
///
/// let flags = Flags::UP.and(Flags::BROADCAST);
/// let eth0 = InterfaceAddress { name: "eth0".into(), flags, network: "10.1.2.3/24".parse()? };
/// let machine = Machine { addresses: vec![eth0], default_interface: Some("eth0".to_owned()) };
/// assert_eq!(expand("127.0.0.1 {{ GetPrivateIP }}", &machine)?, "127.0.0.1 10.1.2.3");
/// # Ok::<(), Box<dyn std::error::Error>>(())
/// ```
pub fn expand(template: &str, machine: &Machine) -> Result<String, TemplateError> {
    if !template.contains("{{") {
        return Ok(template.to_owned());
    }
    let nodes = parse(template)?;
    let all = Value::Addresses(machine.addresses.clone());
    // `$` is the initial value of `.`.
    let mut run = Run { machine, variables: vec![(String::new(), all.clone())], output: String::new(), steps: 0 };
    run.nodes(&nodes, &all)?;
    Ok(run.output)
}

struct Run<'m> {
    machine: &'m Machine,
    /// Variables in scope, the innermost last.
    variables: Vec<(String, Value)>,
    output: String,
    steps: usize,
}

impl Run<'_> {
    fn nodes(&mut self, nodes: &[Node], dot: &Value) -> Result<(), TemplateError> {
        for node in nodes {
            match node {
                Node::Text(text) => self.print(text)?,
                Node::Print(pipeline) => match self.pipeline(pipeline, dot)? {
                    _ if !pipeline.names.is_empty() => {}
                    Value::Addresses(_) | Value::Address(_) => {
                        return Err(TemplateError::failed(
                            "it gives interfaces, not an address: end it with | attr \"address\", or for all of them with \
                             | join \"address\" \" \"",
                        ));
                    }
                    value => self.print(&value.to_string())?,
                },
                Node::Block(block) => {
                    let outside = self.variables.len();
                    self.block(block, dot)?;
                    self.variables.truncate(outside);
                }
            }
        }
        Ok(())
    }

    fn print(&mut self, text: &str) -> Result<(), TemplateError> {
        if self.output.len() + text.len() > OUTPUT_BYTES_MAX {
            return Err(TemplateError::failed(format!("it gives more than {OUTPUT_BYTES_MAX} bytes")));
        }
        self.output += text;
        Ok(())
    }

    fn block(&mut self, block: &Block, dot: &Value) -> Result<(), TemplateError> {
        let value = self.pipeline(&block.on, dot)?;
        if !value.is_truthy() {
            return self.nodes(&block.otherwise, dot);
        }
        match block.kind {
            Kind::If => self.nodes(&block.then, dot),
            Kind::With => self.nodes(&block.then, &value),
            Kind::Range => {
                let inside = self.variables.len();
                for (index, one) in (0..).zip(value.addresses()?) {
                    let one = Value::Address(one);
                    let values = match block.on.names.len() {
                        2 => vec![Value::Int(index), one.clone()],
                        _ => vec![one.clone()],
                    };
                    self.variables.truncate(inside);
                    self.variables.extend(block.on.names.iter().cloned().zip(values));
                    self.nodes(&block.then, &one)?;
                }
                Ok(())
            }
        }
    }

    fn pipeline(&mut self, pipeline: &Pipeline, dot: &Value) -> Result<Value, TemplateError> {
        let mut passed = None;
        for command in &pipeline.commands {
            passed = Some(self.command(command, dot, passed)?);
        }
        let value = passed.ok_or_else(|| TemplateError::failed("a pipeline has a command"))?;
        for name in &pipeline.names {
            if pipeline.declares {
                self.variables.push((name.clone(), value.clone()));
            } else {
                *self.variable(name)? = value.clone();
            }
        }
        Ok(value)
    }

    fn command(&mut self, command: &[Operand], dot: &Value, passed: Option<Value>) -> Result<Value, TemplateError> {
        self.steps += 1;
        if self.steps > STEPS_MAX {
            return Err(TemplateError::failed(format!("it takes more than {STEPS_MAX} steps")));
        }
        match command {
            [Operand::Function(function), arguments @ ..] => {
                let mut given = Vec::with_capacity(arguments.len() + 1);
                for argument in arguments {
                    given.push(self.operand(argument, dot)?);
                }
                given.extend(passed);
                function.call(self.machine, given)
            }
            [one] if passed.is_none() => self.operand(one, dot),
            _ => Err(TemplateError::failed("a value stands where a function belongs")),
        }
    }

    fn operand(&mut self, operand: &Operand, dot: &Value) -> Result<Value, TemplateError> {
        Ok(match operand {
            Operand::Dot => dot.clone(),
            Operand::Variable(name) => self.variable(name)?.clone(),
            Operand::Function(function) => function.call(self.machine, Vec::new())?,
            Operand::Text(text) => Value::Text(text.clone()),
            Operand::Int(number) => Value::Int(*number),
            Operand::Bool(yes) => Value::Bool(*yes),
            Operand::Nested(pipeline) => self.pipeline(pipeline, dot)?,
            Operand::Field(of, name) => match (self.operand(of, dot)?, name.as_str()) {
                (Value::Address(one), "Name") => Value::Text(one.name.to_string()),
                (Value::Address(one), "SockAddr") => Value::Text(one.network.to_string()),
                (value, _) => {
                    return Err(TemplateError::failed(format!(
                        "{} has no field {name:?}; attributes are had with attr",
                        value.kind_name()
                    )));
                }
            },
        })
    }

    fn variable(&mut self, name: &str) -> Result<&mut Value, TemplateError> {
        let found = self.variables.iter_mut().rev().find(|(known, _)| known == name);
        found.map(|(_, value)| value).ok_or_else(|| TemplateError::failed(format!("there is no variable ${name}")))
    }
}
