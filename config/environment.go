package config

import (
	"strings"

	"github.com/syscollective/saltpeter/internal/script"
)

// env reads the environment. Values are taken as they are written. They may be secrets, so what is told of them names the variable only.
func (r jobReader) env() {
	f, ok := r.get("env")
	if !ok || f.val.none() {
		return
	}
	if f.val.kind != kindMap {
		r.errorf(f.at().hidden(), r.inner(f.name), "write env: {NAME: value}", "%s", noMapping(f))
		return
	}
	r.job.Env = make(map[string]string, len(f.val.fields))
	for _, e := range f.val.fields {
		r.envValue(e)
	}
	for _, e := range f.val.fields {
		others := func(name string) bool { _, ok := r.job.Env[name]; return ok }
		if found, works := script.Unexpanded(e.key.text, e.val.text, others); found != "" && e.val.kind == kindText {
			r.alwaysf(e.at().hidden(), r.inner("env."+e.key.text), "set it in the command: "+works, "contains %s, which the command gets literally: nothing in env is expanded", found)
		}
	}
}

func (r jobReader) envValue(e field) {
	name := e.key.text
	at, path := e.at().hidden(), r.inner("env."+name)
	text, was := e.val.text, ""
	if e.val.kind == kindList || e.val.kind == kindMap {
		text = e.val.literal()
	} else {
		was, _ = e.val.asText()
	}
	swallowed := e.swallowed()
	switch {
	case e.val.kind == kindNull && strings.Contains(name, ":") && e.val.text == "":
		r.errorf(e.key.at().hidden(), r.inner("env"), "write NAME: value", "a variable has a colon in its name: is a space missing after it?")
	case name == "" || strings.ContainsAny(name, "=\x00"):
		r.errorf(e.key.at().hidden(), r.inner("env"), "write NAME: value", "a variable name can't be empty or contain =")
	case strings.ContainsRune(text, 0):
		r.errorf(at, path, "leave it out", "contains a NUL character")
	case e.val.kind == kindList || e.val.kind == kindMap:
		r.warnf(at, path, "quote the whole value", "is %s: the command gets it formatted as in Python, as before", e.val.kind)
	case swallowed != "":
		r.warnf(at, path, "quote the value", "%s: the command gets an empty string", swallowed)
	case text == "" && e.val.kind == kindNull:
		r.pythonf(at, path, `write "" if you mean that`, "is empty: the command gets an empty string (the Python program passed the word None)")
	case was != text:
		r.pythonf(at, path, "quote the value", "is %s to YAML: the command gets it as it is written (the Python program changed its form)", e.val.kind)
	default:
		r.envText(e, path)
	}
	r.job.Env[name] = text
}

// envText looks at a value that is a text to everybody.
func (r jobReader) envText(e field, path string) {
	if change := r.changedByPython(e.val.text); change != "" {
		r.pythonf(e.at().hidden(), path, "", "is passed as it is written (%s)", change)
	}
	if e.val.src.plain || e.val.quoted {
		return
	}
	if clean := unwrapped(e.val.text); clean != e.val.text {
		_, found := findLookalike(e.val.text)
		r.warnf(e.at().hidden(), path, "retype it", "there is %s around the value, and the command gets that too", found.name)
	}
}

// swallowed says what YAML took the beginning of a value for, where nothing is left of it.
func (f field) swallowed() string {
	if f.val.kind != kindNull || f.val.text != "" || f.val.src != f.key.src || f.val.line != f.key.line {
		return ""
	}
	p := f.key.at()
	if !p.hit {
		return ""
	}
	rest := strings.TrimLeft(f.key.src.line(f.key.line)[p.col-1+p.length:], `'": `)
	switch {
	case strings.HasPrefix(rest, "#"):
		return "the value begins with #, which starts a YAML comment"
	case strings.HasPrefix(rest, "&"):
		return "the value begins with &, which starts a YAML anchor"
	case strings.HasPrefix(rest, "!"):
		return "the value begins with !, which starts a YAML tag"
	}
	return ""
}
