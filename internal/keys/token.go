package keys

import (
	"crypto/hmac"
	"crypto/sha256"
	"encoding/base64"
	"encoding/binary"
	"errors"
)

// A start token shows that the cluster itself launched a wrapper. It is an HMAC of the cluster's ID, the launch's ID
// and the epoch, so any node can verify it without storing it. A new epoch begins when the cluster is restored from a
// backup or recovers from a lost majority, which makes all earlier tokens invalid.

// ErrToken means that a wrapper's start token is invalid. The token is malformed, was signed with an unknown key, or
// belongs to another cluster, launch or epoch.
var ErrToken = errors.New("start token refused")

// StartToken returns the token that a wrapper presents to get permission to start its command. The token is signed with
// the newest key, and is valid only for the given epoch, cluster and launch ID.
//
// The token consists of 43 characters of URL-safe base64. It has no expiry time, because the launch itself expires.
func (r *Keyring) StartToken(epoch uint64, cluster, launch string) string {
	return r.secrets[0].startToken(epoch, cluster, launch)
}

func (derived derivedSecrets) startToken(epoch uint64, cluster, launch string) string {
	return base64.RawURLEncoding.EncodeToString(derived.tokenMAC(epoch, cluster, launch))
}

// VerifyStartToken checks a start token against all keys in the keyring. It returns nil or ErrToken.
func (r *Keyring) VerifyStartToken(token string, epoch uint64, cluster, launch string) error {
	// Check the length first, because the decoder ignores newlines.
	if len(token) != base64.RawURLEncoding.EncodedLen(sha256.Size) {
		return ErrToken
	}
	got, err := base64.RawURLEncoding.Strict().DecodeString(token)
	if err != nil {
		return ErrToken
	}
	for _, derived := range r.secrets {
		if hmac.Equal(got, derived.tokenMAC(epoch, cluster, launch)) {
			return nil
		}
	}
	return ErrToken
}

// tokenMAC returns the HMAC of a start token's fields. The strings are prefixed with their lengths, so that different
// fields never have the same encoding.
func (derived derivedSecrets) tokenMAC(epoch uint64, cluster, launch string) []byte {
	h := hmac.New(sha256.New, derived.tokenKey)
	var fields []byte
	fields = binary.BigEndian.AppendUint64(fields, epoch)
	for _, s := range []string{cluster, launch} {
		fields = binary.BigEndian.AppendUint32(fields, uint32(len(s)))
		fields = append(fields, s...)
	}
	h.Write(fields)
	return h.Sum(nil)
}
