package salttest

import (
	"fmt"
	"slices"
	"strings"

	"github.com/syscollective/saltpeter/saltclient"
)

// This file parses Salt's compound target expressions. They consist of words that are separated by spaces:
//
//	G@os:Debian and ( web* or L@db1,db2 ) and not N@staging
//
// A word that is not an operator is a term. Its prefix names a target type, and a term without a prefix is a glob.

// matchFunc reports whether the minion with the given ID matches.
type matchFunc func(id string) bool

// compoundParser parses the words of a compound expression. "and" has higher precedence than "or".
type compoundParser struct {
	words     []string
	parseTerm func(string) (matchFunc, error) // parses a word that is not an operator
}

// parse parses the whole expression, and fails if any words are left over.
func (p *compoundParser) parse() (matchFunc, error) {
	match, err := p.parseOr()
	if err == nil && len(p.words) > 0 {
		err = fmt.Errorf("%w: compound with %q too many", saltclient.ErrInvalidExpression, p.words[0])
	}
	return match, err
}

func (p *compoundParser) parseOr() (matchFunc, error) {
	return p.parseBinary("or", p.parseAnd, func(a, b matchFunc) matchFunc {
		return func(id string) bool { return a(id) || b(id) }
	})
}

func (p *compoundParser) parseAnd() (matchFunc, error) {
	return p.parseBinary("and", p.parseUnary, func(a, b matchFunc) matchFunc {
		return func(id string) bool { return a(id) && b(id) }
	})
}

// parseBinary parses one or more operands that are separated by operator, and combines them with join.
func (p *compoundParser) parseBinary(
	operator string, parseOperand func() (matchFunc, error), join func(a, b matchFunc) matchFunc,
) (matchFunc, error) {
	match, err := parseOperand()
	for err == nil && p.consume(operator) {
		var next matchFunc
		if next, err = parseOperand(); err == nil {
			match = join(match, next)
		}
	}
	return match, err
}

// parseUnary parses a negation, an expression in parentheses, or a single term.
func (p *compoundParser) parseUnary() (matchFunc, error) {
	switch {
	case p.consume("not"):
		match, err := p.parseUnary()
		return func(id string) bool { return !match(id) }, err
	case p.consume("("):
		match, err := p.parseOr()
		if err == nil && !p.consume(")") {
			err = fmt.Errorf("%w: compound without )", saltclient.ErrInvalidExpression)
		}
		return match, err
	case len(p.words) == 0 || slices.Contains([]string{"and", "or", ")"}, p.words[0]):
		return nil, fmt.Errorf("%w: compound with an operator out of place", saltclient.ErrInvalidExpression)
	}
	word := p.words[0]
	p.words = p.words[1:]
	return p.parseTerm(word)
}

// consume removes the next word if it equals operator, and reports whether it did.
func (p *compoundParser) consume(operator string) bool {
	if len(p.words) == 0 || p.words[0] != operator {
		return false
	}
	p.words = p.words[1:]
	return true
}

// termTypes maps the prefix before the "@" in a compound term to its target type.
var termTypes = map[string]string{"G": "grain", "I": "pillar", "L": "list", "E": "pcre", "N": "nodegroup"}

// termToExpression converts one term of a compound expression to a standalone expression.
func termToExpression(word string) saltclient.TargetExpression {
	prefix, text, hasPrefix := strings.Cut(word, "@")
	targetType, isKnown := termTypes[prefix]
	switch {
	case !hasPrefix || !isKnown:
		return saltclient.TargetExpression{Type: "glob", Text: []string{word}}
	case targetType == "list":
		return saltclient.TargetExpression{Type: "list", Text: strings.Split(text, ",")}
	default:
		return saltclient.TargetExpression{Type: targetType, Text: []string{text}}
	}
}
