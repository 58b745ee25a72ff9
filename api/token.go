package api

import (
	"crypto/rand"
	"encoding/base32"
	"strings"
)

// AuthOffBanner is the warning that all users see while authentication is off.
const AuthOffBanner = "authentication is off (auth: none): anyone who can reach this port can start and kill jobs"

// A token's secret is "sp_" followed by 240 random bits, encoded as 48 letters and digits.
const (
	secretPrefix   = "sp_"
	secretBytes    = 30
	secretAlphabet = "abcdefghijklmnopqrstuvwxyz234567"
)

var secretEncoding = base32.NewEncoding(secretAlphabet).WithPadding(base32.NoPadding)

// NewSecret generates a random token secret.
func NewSecret() string {
	var b [secretBytes]byte
	rand.Read(b[:]) // documented never to fail
	return secretPrefix + secretEncoding.EncodeToString(b[:])
}

// IsSecret reports whether text has the format of a token secret.
func IsSecret(text string) bool {
	rest, ok := strings.CutPrefix(text, secretPrefix)
	isInAlphabet := strings.Trim(rest, secretAlphabet) == ""
	return ok && isInAlphabet && len(rest) == secretEncoding.EncodedLen(secretBytes)
}

// Token describes an API token. Secret is set only in the response that creates the token.
type Token struct {
	Name string `json:"name"`
	// Role is "viewer", "operator" or "admin". A value such as "operator:db,web" limits an operator to the jobs of
	// those groups.
	Role    string `json:"role"`
	State   string `json:"state"` // "active", "expired" or "revoked"
	Created Time   `json:"created"`
	Actor   string `json:"actor"` // the user who created the token
	Origin  string `json:"origin"`
	Expires Time   `json:"expires"` // null if the token never expires
	Revoked Time   `json:"revoked"`
	Secret  string `json:"token,omitempty"`
	// CanceledStarts is set only in the response that revokes the token. Revoking a token cancels the future starts
	// that were planned with it, and CanceledStarts counts them.
	CanceledStarts int `json:"canceled_starts,omitempty"`
}

// Whoami reports the caller's identity and role.
type Whoami struct {
	Name string `json:"name"`
	Role string `json:"role"`
	// AuthMethod is the authentication method: "token", "socket", "auth: none" or "api_read: open".
	AuthMethod string `json:"how"`
	// From is the socket or address that the request came from.
	From string `json:"from"`
}
