package config

import (
	"maps"
	"regexp"
	"slices"
	"strings"

	"github.com/syscollective/saltpeter/internal/cronexpr"
	"github.com/syscollective/saltpeter/internal/script"
)

// reserved are variables that change how programs are found or run: whoever may start the job could run anything with them.
var reserved = []string{"PATH", "IFS", "ENV", "BASH_ENV", "SHELLOPTS", "BASHOPTS", "PS4", "PYTHONPATH", "PERL5LIB", "PERL5OPT", "RUBYOPT", "NODE_OPTIONS"}

// parameters reads what a manual start may set.
func (r jobReader) parameters() {
	f, ok := r.get("parameters")
	if !ok {
		return
	}
	if f.val.kind != kindMap {
		r.fail(f, `write parameters: {VERSION: '\d+\.\d+'}`, "is %s, expected a pattern for each variable", f.val.described())
		return
	}
	r.job.Parameters = make(map[string]string, len(f.val.fields))
	for _, one := range f.val.fields {
		path := r.inner("parameters." + one.name)
		_, secret := r.job.Secrets[one.name]
		pattern, err := compileWholeMatch(one.val.text)
		fallback, has := r.job.Env[one.name]
		switch {
		case !variableName.MatchString(one.name):
			r.errorf(one.key.at(), path, "write letters, digits and _", "%s is not a valid variable name", printable(one.name))
		case strings.HasPrefix(one.name, "SP_"), strings.HasPrefix(one.name, "LD_"), slices.Contains(reserved, one.name):
			r.errorf(one.key.at(), path, "use another name", "%s changes which programs run", one.name)
		case secret:
			r.errorf(one.key.at(), path, "leave one out", "is in secrets too")
		case one.val.kind == kindMap || one.val.kind == kindList || one.val.text == "":
			r.errorf(one.at(), path, "write '.*' for any text", "is %s, expected a pattern for the whole value", one.val.described())
		case err != nil:
			r.errorf(one.at(), path, "see https://github.com/google/re2/wiki/Syntax", "is not a valid pattern: %v", err)
		case has && !pattern.MatchString(fallback):
			r.errorf(one.at(), path, "change one of them", "does not match the default in env")
		default:
			r.job.Parameters[one.name] = one.val.text
		}
	}
	byHand := r.job.Schedule.Written == cronexpr.Never && len(r.job.Before()) == 0 && r.job.AfterFailure == ""
	for _, name := range slices.Sorted(maps.Keys(r.job.Parameters)) {
		if _, has := r.job.Env[name]; !has && !byHand {
			r.fail(f, "write its default: env: {"+name+": …}, or schedule: never", "%s has no value unless someone gives one", name)
		}
	}
	if name := script.Unquoted(r.job.Command, func(name string) bool { return r.job.Parameters[name] != "" }); name != "" {
		command, _ := r.get("command")
		r.warn(command, `write "$`+name+`"`, "$%s is not quoted: the shell splits its value at spaces and expands * to file names", name)
	}
}

// compileWholeMatch returns a pattern that must match a whole value.
func compileWholeMatch(pattern string) (*regexp.Regexp, error) {
	if _, err := regexp.Compile(pattern); err != nil { // "a)|(b" would be valid inside the parentheses
		return nil, err
	}
	return regexp.Compile(`^(?:` + pattern + `)$`)
}
