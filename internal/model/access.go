package model

import (
	"cmp"
	"fmt"
	"slices"
	"strings"
)

// Role determines which requests an API token may make. Each role includes the permissions of all lower roles.
type Role uint8

// The roles, from lowest to highest. Their values are stored in snapshots and log entries, so add new roles only at the
// end.
const (
	// RoleViewer has read-only access.
	RoleViewer Role = iota + 1
	// RoleOperator has read access, and may start and kill runs, pause jobs and set maintenance windows.
	RoleOperator
	// RoleAdmin may do everything, including managing members, configuration, tokens and snapshots.
	RoleAdmin
)

var roleNames = [...]string{RoleViewer: "viewer", RoleOperator: "operator", RoleAdmin: "admin"}

// String returns the role's name as used in messages, the API and the manual. It returns "nobody" for the zero Role.
func (r Role) String() string {
	switch {
	case r == 0:
		return "nobody"
	case int(r) < len(roleNames):
		return roleNames[r]
	default:
		return fmt.Sprintf("role %d", uint8(r))
	}
}

// Valid reports whether r is a defined role.
func (r Role) Valid() bool { return r >= RoleViewer && r <= RoleAdmin }

// ParseRole returns the role with the given name, and whether there is such a role.
func ParseRole(name string) (Role, bool) {
	for i, roleName := range roleNames {
		if i > 0 && roleName == name {
			return Role(i), true
		}
	}
	return 0, false
}

// Limits on API tokens.
const (
	// MaxTokens is the maximum number of tokens, not counting revoked tokens.
	MaxTokens = 1000
	// MaxTokenName is the maximum length of a token's name, in bytes.
	MaxTokenName = 64
)

// Token describes an API bearer token in the replicated state. The token's secret is not stored, only its hash.
type Token struct {
	Name          string `cbor:"1,keyasint"`
	Role          Role   `cbor:"2,keyasint"`
	Hash          Digest `cbor:"3,keyasint"`           // SHA-256 of the secret
	Actor         string `cbor:"4,keyasint,omitempty"` // who created the token
	Origin        string `cbor:"5,keyasint,omitempty"` // where the creator's request came from
	CreatedMillis int64  `cbor:"6,keyasint"`
	ExpiresMillis int64  `cbor:"7,keyasint,omitempty"` // 0 = never
	RevokedMillis int64  `cbor:"8,keyasint,omitempty"` // 0 = not revoked
	RevokedBy     string `cbor:"9,keyasint,omitempty"`
	// Groups limits an operator token to the jobs in these groups. If it is empty, the token applies to all jobs.
	Groups []string `cbor:"10,keyasint,omitempty"`
}

// ValidAt reports whether the token is neither revoked nor expired at the given time, in Unix milliseconds.
func (t *Token) ValidAt(atMillis int64) bool {
	return t.RevokedMillis == 0 && (t.ExpiresMillis == 0 || atMillis < t.ExpiresMillis)
}

// SignOnOrigin is the first word in the Origin of every token that single sign-on creates.
const SignOnOrigin = "sign-on"

// IsSession reports whether single sign-on created the token.
func (t *Token) IsSession() bool { return strings.HasPrefix(t.Origin, SignOnOrigin+" ") }

// SessionUser returns the account in the name of a session's token, such as "alice" for "alice-k3xq7a".
func SessionUser(tokenName string) string {
	user, _, _ := strings.CutLast(tokenName, "-")
	return user
}

// RoleSpec returns the token's role and groups as text, such as "operator:db,web".
func (t *Token) RoleSpec() string { return FormatRoleSpec(t.Role, t.Groups) }

// FormatRoleSpec formats a role and its groups as text, such as "operator:db,web". If there are no groups, it returns
// only the role's name.
func FormatRoleSpec(role Role, groups []string) string {
	if len(groups) == 0 {
		return role.String()
	}
	return role.String() + ":" + strings.Join(groups, ",")
}

// ParseRoleSpec parses a role with an optional list of groups, such as "operator:db,web". Only the operator role may
// have groups.
func ParseRoleSpec(text string) (Role, []string, error) {
	roleName, groupList, hasGroups := strings.Cut(text, ":")
	role, ok := ParseRole(strings.TrimSpace(roleName))
	switch {
	case !ok:
		return 0, nil, fmt.Errorf("%q is not a role: use viewer, operator or admin", roleName)
	case !hasGroups:
		return role, nil, nil
	case role != RoleOperator:
		return 0, nil, fmt.Errorf("only the operator role can be limited to groups, not %s", role)
	}

	var groups []string
	for group := range strings.SplitSeq(groupList, ",") {
		group = strings.TrimSpace(group)
		if !slices.Contains(groups, group) {
			groups = append(groups, group)
		}
	}
	return role, groups, CheckGroups(groups)
}

// MaxGroups is the maximum number of groups that a token can be limited to.
const MaxGroups = 100

// CheckGroups returns an error if a token has too many groups, or if a group name is invalid.
func CheckGroups(groups []string) error {
	if len(groups) > MaxGroups {
		return fmt.Errorf("%d groups are too many for a role (at most %d)", len(groups), MaxGroups)
	}
	for _, group := range groups {
		// Group names in the configuration files follow the same rule as job names.
		if err := CheckJobName(group); err != nil {
			return fmt.Errorf("%q is not a valid group name", group)
		}
	}
	return nil
}

// CheckTokenName returns an error unless name is 1 to [MaxTokenName] bytes long and contains only ASCII letters, digits
// and the characters "._-@".
func CheckTokenName(name string) error {
	hasInvalidChar := strings.ContainsFunc(name, func(c rune) bool {
		isLetter := ('a' <= c && c <= 'z') || ('A' <= c && c <= 'Z')
		isDigit := '0' <= c && c <= '9'
		return !isLetter && !isDigit && !strings.ContainsRune("._-@", c)
	})
	if name == "" || len(name) > MaxTokenName || hasInvalidChar {
		return fmt.Errorf("%q is not a valid token name (letters, digits, . _ - @, at most %d)", name, MaxTokenName)
	}
	return nil
}

// Actor identifies who requested a change, and from where. Every command in the replicated log carries an Actor.
type Actor struct {
	// Name is the name of a token or of a user of the Unix socket. It is "schedule" if the cluster acted by itself.
	Name string
	// Origin is the source of the request, such as "node sp-1", "unix socket" or a network address.
	Origin string
	// RequestID is the request ID, which is used in logs.
	RequestID string `cbor:"Request"`
	// Groups limits the actor to the jobs in these groups. If it is empty, the actor may act on all jobs.
	Groups []string `cbor:",omitempty"`
	// TokenHash identifies the token that gave the actor its name. It is zero for other actors.
	TokenHash Digest `cbor:",omitzero"`
	// IdempotencyPrefix is put before the actor's idempotency keys when they are stored, so that each caller has its
	// own keys.
	IdempotencyPrefix string `cbor:"KeyPrefix,omitempty"`
	// CommandID is a random number that is the same each time that one command of the actor is sent, or 0.
	CommandID uint64 `cbor:",omitempty"`
}

// Owner identifies the actor on every node and in every session. It is "token NAME", "person NAME" for an account of
// single sign-on, or "login NAME" for a user of the socket and for anonymous callers.
func (a Actor) Owner() string {
	return cmp.Or(strings.TrimSuffix(a.IdempotencyPrefix, " "), "login "+a.Name)
}
