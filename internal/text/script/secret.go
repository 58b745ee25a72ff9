package script

import "regexp"

var (
	secretNamePattern = regexp.MustCompile(`(?i)pass|pwd|secret|token|key`)
	secretPattern     = regexp.MustCompile(`(?i)` + secretAssignmentExpr + `|` + urlCredentialsExpr)
)

const (
	// secretAssignmentExpr matches text such as password=x or "token": "x".
	secretAssignmentExpr = `(?:passw|secret|token|key.file)[\w-]*['"]?\s*[:=]\s*\S`
	// urlCredentialsExpr matches the "user:password@" part of a URL.
	urlCredentialsExpr = `[^\s/:]+:[^\s@]+@`
)

// IsSecretName reports whether a variable's name suggests that its value is a secret.
func IsSecretName(name string) bool { return secretNamePattern.MatchString(name) }

// MayContainSecret reports whether text seems to contain a secret: a value after a name such as "password" or "token",
// or credentials in a URL.
func MayContainSecret(text string) bool { return secretPattern.MatchString(text) }
