package config

import (
	"regexp"
	"strings"

	"github.com/syscollective/saltpeter"
)

// variableName is one that every shell can read.
var variableName = regexp.MustCompile(`^[A-Za-z_][A-Za-z0-9_]*$`)

const variableHint = "write the name of an environment variable on the nodes"

const secretHint = "for example, {file: /etc/app/password}, {env_file: /etc/default/app} or {pillar: 'app:password'}"

// secrets reads where machines find values that stand in no file of this directory. What is written here by mistake may be such a value: no message
// repeats it.
func (r jobReader) secrets() {
	f, ok := r.get("secrets")
	if !ok {
		return
	}
	if f.val.kind != kindMap {
		r.errorf(f.at().hidden(), r.inner(f.name), "write secrets: {NAME: {file: /etc/app/password}}", "is %s, expected a mapping", f.val.kind)
		return
	}
	r.job.Secrets = make(map[string]saltpeter.Secret, len(f.val.fields))
	for _, one := range f.val.fields {
		path := r.inner("secrets." + one.name)
		_, twice := r.job.Env[one.name]
		switch {
		case strings.HasPrefix(one.name, "SP_"):
			r.errorf(one.key.at().hidden(), r.inner("secrets"), "use another name",
				"%s is not a valid secret name: names that begin with SP_ are reserved", printable(one.name))
		case !variableName.MatchString(one.name):
			r.errorf(one.key.at().hidden(), r.inner("secrets"), "write letters, digits and _", "%s is not a valid secret name", printable(one.name))
			continue
		case twice:
			r.errorf(one.key.at().hidden(), path, "leave one out", "is in env too")
			continue
		case one.val.kind != kindMap:
			r.errorf(one.at().hidden(), path, secretHint, "does not say where the machine finds the value")
			continue
		}
		in := newReader(r.report, one.val, path)
		in.secret = true
		s := saltpeter.Secret{File: in.text("file", ""), EnvFile: in.text("env_file", ""), Pillar: in.text("pillar", "")}
		file := s.File + s.EnvFile
		switch {
		case written(s.File, s.EnvFile, s.Pillar) != 1 || len(one.val.fields) != 1:
			r.errorf(one.at().hidden(), path, secretHint, "needs exactly one source")
		case file != "" && !strings.HasPrefix(file, "/"):
			r.errorf(one.at().hidden(), path, "write the absolute path on the machines", "is not an absolute path")
		}
		r.job.Secrets[one.name] = s
	}
}
