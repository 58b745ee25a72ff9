package config

import (
	"cmp"
	"fmt"
	"regexp"
	"slices"
	"strings"

	"github.com/syscollective/saltpeter"
	"github.com/syscollective/saltpeter/internal/suggest"
	"github.com/syscollective/saltpeter/internal/units"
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
		case !variableName.MatchString(one.name) || strings.HasPrefix(one.name, "SP_"):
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

// Limits by what they count.
var (
	sizeLimits  = []string{saltpeter.LimitMemory, "as", "core", "data", "fsize", "memlock", "stack"}
	countLimits = []string{"nofile", "nproc", "sigpending"}
)

// confined reads limits: what a command may use.
func (r jobReader) confined() {
	f, ok := r.get("limits")
	if !ok {
		return
	}
	if f.val.kind != kindMap {
		r.fail(f, "write limits: {memory: 2GiB, cpus: 1.5, nofile: 65536}", "is %s, expected a mapping", f.val.described())
		return
	}
	in := newReader(r.report, f.val, r.inner(f.name))
	limits := make(saltpeter.Limits)
	for _, name := range sizeLimits {
		if one, ok := in.get(name); ok && !in.unlimited(one, limits) {
			if one.val.kind == kindInt { // limits.conf counts in KiB
				in.fail(one, fmt.Sprintf("write %s: %sKiB for what limits.conf calls %s", name, one.val.text, one.val.text), "has no unit")
			}
			limits[name] = in.size(name, 0, 0, 1<<50)
		}
	}
	for _, name := range countLimits {
		if one, ok := in.get(name); ok && !in.unlimited(one, limits) {
			limits[name] = int64(in.number(name, 0, 1, 1<<30))
		}
	}
	if one, ok := in.get("cpu"); ok && !in.unlimited(one, limits) {
		if one.val.kind == kindInt { // limits.conf counts in minutes
			in.fail(one, fmt.Sprintf("write cpu: %sm for what limits.conf calls %s", one.val.text, one.val.text), "has no unit")
		}
		limits["cpu"] = int64(in.duration("cpu", 0, 1e9, units.MaxDuration).Seconds())
	}
	if one, ok := in.get(saltpeter.LimitCPUs); ok {
		var n float64
		if _, err := fmt.Sscan(one.val.text, &n); err != nil || n < 0.01 || n > 4096 {
			in.fail(one, "write a number of processors, such as 1.5", "is %s", one.val.described())
		}
		limits[saltpeter.LimitCPUs] = int64(n * 1000)
	}
	if most, ok := limits[saltpeter.LimitMemory]; ok && most < 1<<20 {
		one, _ := in.get(saltpeter.LimitMemory)
		in.fail(one, "write 1MiB or more, or leave it out", "is too little memory for a command")
	}
	in.unknown(func(one field) {
		known := slices.Concat([]string{"cpu", saltpeter.LimitCPUs}, sizeLimits, countLimits)
		hint := cmp.Or(suggest.Question(one.name, known), "known: "+strings.Join(known, ", "))
		in.errorf(one.key.at(), in.inner(one.name), hint, "%s is not a limit", printable(one.name))
	})
	r.job.Limits = limits
}

// unlimited takes up a limit that is to be none.
func (r *reader) unlimited(f field, limits saltpeter.Limits) bool {
	is := f.val.text == "unlimited" && f.name != saltpeter.LimitMemory
	if is {
		limits[f.name] = saltpeter.Unlimited
	}
	return is
}
