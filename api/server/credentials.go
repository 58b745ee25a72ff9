package server

import (
	"crypto/subtle"
	"net/http"
	"strings"

	"github.com/syscollective/saltpeter/api"
	"github.com/syscollective/saltpeter/api/summary"
	"github.com/syscollective/saltpeter/internal/model"
)

// parseBearerToken returns the hash of the token in the Authorization header, and reports whether that header exists.
// It returns an error if the header is malformed.
func parseBearerToken(h http.Header) (hash model.Digest, present bool, err error) {
	lines := h.Values("Authorization")
	if len(lines) == 0 {
		return hash, false, nil
	}
	scheme, secret, _ := strings.Cut(strings.TrimSpace(lines[0]), " ")
	secret = strings.TrimSpace(secret)
	switch {
	case len(lines) > 1:
		return hash, true, credentialsError("there are %d Authorization headers", len(lines))
	case !strings.EqualFold(scheme, "Bearer"):
		return hash, true, credentialsError("the Authorization header does not use the Bearer scheme")
	case !api.IsSecret(secret):
		return hash, true, credentialsError(
			"the Authorization header does not contain a token: tokens begin with sp_ and have 51 characters")
	}
	return model.DigestOf([]byte(secret)), true, nil
}

func credentialsError(format string, args ...any) *model.Error {
	return model.Errorf(model.CodeUnauthenticated, format, args...).WithHint("send: Authorization: Bearer sp_…")
}

// findToken returns the token whose secret has the given hash.
func findToken(view summary.View, hash model.Digest) (model.Token, bool) {
	t, ok := view.Token(hash)
	// The constant-time comparison is only a precaution: timing could reveal at most the hash, never the secret.
	return t, ok && subtle.ConstantTimeCompare(t.Hash[:], hash[:]) == 1
}
