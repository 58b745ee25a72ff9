package keys

import (
	"crypto/hmac"
	"crypto/sha256"
	"encoding/base64"
	"encoding/binary"
	"errors"
)

// ErrToken is returned by VerifyStartToken if no key in the keyring signed the token for the given epoch, cluster and
// launch.
var ErrToken = errors.New("start token refused")

// StartToken returns the token that a wrapper presents to get permission to start its command. The token is signed with
// the newest key, and is valid only for the given epoch, cluster and launch ID. A new epoch begins when the cluster is
// restored, or recovered from a lost majority.
//
// The token consists of 43 characters of URL-safe base64. It has no expiry time, because the launch itself expires.
func (r *Keyring) StartToken(epoch uint64, cluster, launch string) string {
	return r.sets[0].startToken(epoch, cluster, launch)
}

func (ks derivedSecrets) startToken(epoch uint64, cluster, launch string) string {
	return base64.RawURLEncoding.EncodeToString(ks.tokenMAC(epoch, cluster, launch))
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
	for _, ks := range r.sets {
		if hmac.Equal(got, ks.tokenMAC(epoch, cluster, launch)) {
			return nil
		}
	}
	return ErrToken
}

// tokenMAC returns the HMAC of a start token's fields. The strings are prefixed with their lengths, so that different
// fields never have the same encoding.
func (ks derivedSecrets) tokenMAC(epoch uint64, cluster, launch string) []byte {
	h := hmac.New(sha256.New, ks.tokenKey)
	var fields []byte
	fields = binary.BigEndian.AppendUint64(fields, epoch)
	for _, s := range []string{cluster, launch} {
		fields = binary.BigEndian.AppendUint32(fields, uint32(len(s)))
		fields = append(fields, s...)
	}
	h.Write(fields)
	return h.Sum(nil)
}
