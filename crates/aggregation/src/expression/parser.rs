//! Builds the tree of an expression by precedence climbing.
//!
//! ```text
//! loosest   ||   &&   !   == != < <= > >=   + -   * / %   ^   tightest
//! ```
//!
//! Comparisons cannot be chained, `^` groups to the right, and there is no unary minus.

use module_api::{Error, Outcome};

use super::functions::Function;
use super::lexer::{Lexer, Token};
use super::operator::{COMPARISON, Operator};
use super::{Expression, Node};
use crate::limits::{EXPRESSION_BYTES_MAX, EXPRESSION_DEPTH_MAX, PROPERTIES_MAX};

pub(super) fn parse(text: &[u8]) -> Outcome<Expression> {
    if text.len() > EXPRESSION_BYTES_MAX {
        return Err(Error::new(format!("The expression is longer than {EXPRESSION_BYTES_MAX} bytes")));
    }
    let mut parser = Parser { lexer: Lexer::new(text)?, properties: Vec::new() };
    let root = parser.expression(0, 0)?;
    parser.require(&Token::End)?;
    Ok(Expression { root, properties: parser.properties })
}

struct Parser<'a> {
    lexer: Lexer<'a>,
    properties: Vec<String>,
}

impl Parser<'_> {
    /// Parses operands that are joined by operators of at least the precedence `loosest`.
    fn expression(&mut self, loosest: u8, depth: usize) -> Outcome<Node> {
        if depth > EXPRESSION_DEPTH_MAX {
            return Err(Error::new(format!("The expression is nested more than {EXPRESSION_DEPTH_MAX} levels deep")));
        }
        let first = self.operand(depth + 1)?;
        let mut rest: Vec<(Operator, Node)> = Vec::new();
        while let Token::Operator(operator) = self.lexer.token
            && operator.precedence() >= loosest
        {
            let precedence = operator.precedence();
            if precedence == COMPARISON && rest.last().is_some_and(|(last, _)| last.precedence() == COMPARISON) {
                return Err(self.lexer.syntax_error());
            }
            self.lexer.advance()?;
            rest.push((operator, self.expression(precedence + u8::from(operator != Operator::Power), depth + 1)?));
        }
        Ok(if rest.is_empty() { first } else { Node::Chain(Box::new(first), rest) })
    }

    fn operand(&mut self, depth: usize) -> Outcome<Node> {
        let (token, unexpected) = (self.lexer.token.clone(), self.lexer.syntax_error());
        self.lexer.advance()?;
        match token {
            Token::Literal(value) => Ok(Node::Literal(value)),
            Token::Property(name) => self.property(name),
            Token::Symbol(name) => self.call(name, depth),
            Token::Not => Ok(match self.expression(COMPARISON, depth)? {
                // As in Redis, `!!x` is `x` itself and not 1 or 0.
                Node::Not(operand) => *operand,
                operand => Node::Not(Box::new(operand)),
            }),
            Token::Open => {
                let inner = self.expression(0, depth)?;
                self.require(&Token::Close).map(|()| inner)
            }
            Token::Operator(_) | Token::Close | Token::Comma | Token::End => Err(unexpected),
        }
    }

    fn property(&mut self, name: String) -> Outcome<Node> {
        if let Some(at) = self.properties.iter().position(|known| *known == name) {
            return Ok(Node::Property(at));
        }
        if self.properties.len() == PROPERTIES_MAX {
            return Err(Error::new(format!("The expression names more than {PROPERTIES_MAX} properties")));
        }
        self.properties.push(name);
        Ok(Node::Property(self.properties.len() - 1))
    }

    fn call(&mut self, name: &str, depth: usize) -> Outcome<Node> {
        if !self.lexer.skip(&Token::Open)? {
            return Err(Error::new(format!("Unknown symbol '{name}'")));
        }
        let function = Function::named(name)?;
        let mut arguments = Vec::new();
        while !self.lexer.skip(&Token::Close)? {
            if !arguments.is_empty() {
                self.require(&Token::Comma)?;
            }
            arguments.push(self.expression(0, depth)?);
        }
        function.check_arity(arguments.len())?;
        Ok(Node::Call(function, arguments))
    }

    fn require(&mut self, token: &Token<'_>) -> Outcome {
        if self.lexer.skip(token)? { Ok(()) } else { Err(self.lexer.syntax_error()) }
    }
}
