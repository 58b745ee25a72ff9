package config

import (
	"cmp"
	"regexp"
	"strings"

	"github.com/syscollective/saltpeter/internal/model"
)

// variableNamePattern matches the environment variable names that every shell accepts.
var variableNamePattern = regexp.MustCompile(`^[A-Za-z_][A-Za-z0-9_]*$`)

const variableHint = "write the name of an environment variable on the nodes"

const secretHint = "for example, {file: /etc/app/password}, {env_file: /etc/default/app} or {pillar: 'app:password'}"

// readSecrets reads a job's "secrets" key, which says where each machine finds the job's secret values. Error messages
// never quote the key's contents, because a user may have written a secret there by mistake.
func (r jobReader) readSecrets() {
	f, ok := r.lookUpKey("secrets")
	if !ok {
		return
	}
	// The arguments of errorf are the position, the key's path, a hint, and then the message.
	if f.val.kind != kindMap {
		r.errorf(f.pos().redacted(), r.keyPath(f.name), "write secrets: {NAME: {file: /etc/app/password}}",
			"is %s, expected a mapping", f.val.kind)
		return
	}

	r.job.Secrets = make(map[string]model.Secret, len(f.val.fields))
	for _, entry := range f.val.fields {
		r.readSecret(entry)
	}
}

// readSecret adds one entry of "secrets" to the job. The entry's key is the name of an environment variable.
func (r jobReader) readSecret(entry yamlField) {
	path := r.keyPath("secrets." + entry.name)
	keyPos := entry.key.pos().redacted()
	_, inEnv := r.job.Env[entry.name]
	switch {
	case strings.HasPrefix(entry.name, "SP_"):
		r.errorf(keyPos, r.keyPath("secrets"), "use another name",
			"%s is not a valid secret name: names that begin with SP_ are reserved", replaceUnprintable(entry.name))
		// Go on to check the entry's value too.
	case !variableNamePattern.MatchString(entry.name):
		r.errorf(keyPos, r.keyPath("secrets"), "write letters, digits and _",
			"%s is not a valid secret name", replaceUnprintable(entry.name))
		return
	case inEnv:
		r.errorf(keyPos, path, "leave one out", "is in env too")
		return
	case entry.val.kind != kindMap:
		r.errorf(entry.pos().redacted(), path, secretHint, "does not say where the machine finds the value")
		return
	}
	r.job.Secrets[entry.name] = r.readSecretSource(entry, path)
}

// readSecretSource parses the setting that tells machines where to find a secret. The source is a dedicated file, a
// file of environment variables, or Salt's pillar data.
func (r jobReader) readSecretSource(entry yamlField, path string) model.Secret {
	sub := newMapReader(r.diagnosticReport, entry.val, path)
	sub.secret = true // keeps the values out of error messages
	secret := model.Secret{
		File:    sub.readString("file", ""),
		EnvFile: sub.readString("env_file", ""),
		Pillar:  sub.readString("pillar", ""),
	}

	sources := countNonEmpty(secret.File, secret.EnvFile, secret.Pillar)
	hasOneKey := len(entry.val.fields) == 1 // an unknown or empty key is not counted in sources
	file := cmp.Or(secret.File, secret.EnvFile)
	switch {
	case sources != 1 || !hasOneKey:
		r.errorf(entry.pos().redacted(), path, secretHint, "needs exactly one source")
	case file != "" && !strings.HasPrefix(file, "/"):
		r.errorf(entry.pos().redacted(), path, "write the absolute path on the machines", "is not an absolute path")
	}
	return secret
}
