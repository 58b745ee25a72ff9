package crontab

import (
	"fmt"
	"path"
	"slices"
	"strings"

	"mvdan.cc/sh/v3/syntax"
)

// wordless are commands that say nothing about what a job does, but for what stands behind them.
var wordless = words(`cd test [ true : exec eval export source . set sleep`)

// carriers run what they are given: the job is named after that.
var carriers = words(`sh bash dash ksh zsh env nice ionice timeout flock sudo su runuser setsid nohup chronic time python python2 python3 perl php
	ruby node java make bundle rake systemctl service docker podman salt-call`)

// vague are programs whose first argument says more than they do.
var vague = words(`find rm cp mv tar rsync curl wget mail date echo printf run-parts`)

// maxName keeps names short enough to type.
const maxName = 48

// namer gives jobs names after their commands, each once.
type namer map[string]bool

func (n namer) name(command string) string {
	parts := tellingWords(command)
	name := "job"
	if len(parts) > 0 {
		name = parts[0]
	}
	for _, p := range parts[min(1, len(parts)):] {
		if !n[name] || len(name)+1+len(p) > maxName {
			break
		}
		name += "-" + p
	}
	return Unique(n, name)
}

// Unique gives a name that is not taken, with a number behind it if need be, and takes it.
func Unique(taken map[string]bool, base string) string {
	name := base
	for i := 2; taken[name]; i++ {
		name = fmt.Sprintf("%s-%d", base, i)
	}
	taken[name] = true
	return name
}

// tellingWords gives what a command is about, the most telling word first.
func tellingWords(command string) (parts []string) {
	script, err := syntax.NewParser(syntax.Variant(syntax.LangBash)).Parse(strings.NewReader(command), "")
	if err != nil {
		return nil
	}
	syntax.Walk(script, func(node syntax.Node) bool {
		if _, inner := node.(*syntax.CmdSubst); inner {
			return false
		}
		if call, ok := node.(*syntax.CallExpr); ok && len(parts) == 0 {
			parts = wordsOf(call)
		}
		return len(parts) == 0
	})
	return parts
}

func wordsOf(call *syntax.CallExpr) (parts []string) {
	var args []string
	for _, w := range call.Args {
		args = append(args, literal(w))
	}
	if len(args) == 0 || args[0] != "" && slices.Contains(wordless, path.Base(args[0])) {
		return nil
	}
	for _, arg := range args {
		base, _, _ := strings.Cut(path.Base(arg), "@")
		base = strings.TrimSuffix(strings.TrimSuffix(strings.TrimSuffix(strings.TrimSuffix(base, ".sh"), ".py"), ".php"), ".pl")
		if s := slug(base); arg != "" && arg[0] != '-' && s != "" && !strings.ContainsAny(arg, "=*") && !slices.Contains(carriers, base) {
			parts = append(parts, s)
		}
	}
	if len(parts) > 1 && slices.Contains(vague, parts[0]) {
		parts = append([]string{parts[0] + "-" + parts[1]}, parts[2:]...)
	}
	return parts
}

// literal gives what stands in a word without quotes and without being expanded.
func literal(w *syntax.Word) string {
	var b strings.Builder
	for _, p := range w.Parts {
		if lit, ok := p.(*syntax.Lit); ok {
			b.WriteString(lit.Value)
		}
	}
	return b.String()
}

// slug keeps of a text what needs no quoting anywhere.
func slug(text string) string {
	var b strings.Builder
	for _, c := range text {
		if c >= 'a' && c <= 'z' || c >= 'A' && c <= 'Z' || c >= '0' && c <= '9' || c == '_' || c == '-' {
			b.WriteRune(c)
		} else {
			b.WriteByte('-')
		}
	}
	return strings.Trim(b.String(), "-")
}
