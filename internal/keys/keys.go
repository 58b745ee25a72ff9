// Package keys derives all of a cluster's secrets and certificates from one 32-byte [Key].
//
// A [Keyring] holds the following, each derived with HKDF and a label of its own:
//   - the certificate authority (CA) for connections between nodes
//   - a separate CA for the gateway that wrappers dial
//   - a third CA for the API, and the key that encrypts the digests in its answers
//   - the key that signs start tokens
//   - the key that encrypts gossip
//   - the keys of simulated machines
//
// None of these is stored. Every node computes identical CAs, and issues its own leaf certificates at startup.
//
// A key file lists one or more keys, newest first. A node signs and gossips with the first key, and accepts all of
// them. To rotate keys, add the new key on every node, and then remove the old one.
//
// This package ignores the validity dates of certificates, because wrong clocks are more common than stale keys. To
// revoke a key, remove it from the file.
//
// The package starts no goroutines, and a Keyring is immutable.
package keys

import (
	"bufio"
	"bytes"
	"crypto/hkdf"
	"crypto/hmac"
	"crypto/rand"
	"crypto/sha256"
	"encoding/base64"
	"encoding/hex"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"strings"

	"github.com/syscollective/saltpeter/internal/sys/fileutil"
)

// Size is the length of a key in bytes.
const Size = 32

// maxKeys limits the number of keys in a key file. Replacing the cluster key needs only two: the old and the new.
const maxKeys = 8

// Sentinel errors. Test for them with errors.Is.
var (
	// ErrKeyFile means that a file does not contain a valid list of keys. Load and Parse return errors that wrap it.
	ErrKeyFile = errors.New("unusable key file")
	// ErrExposed means that the key file is accessible to all users, and that Load could not change its mode.
	ErrExposed = errors.New("key file is readable by others")
)

// Key is a cluster key: the shared secret from which all nodes derive their other keys and certificates.
type Key [Size]byte

// Generate returns a new random key.
func Generate() Key {
	var k Key
	rand.Read(k[:]) // never returns an error; crypto/rand crashes the process instead
	return k
}

// Hex returns the key in the format used in key files.
func (k Key) Hex() string { return hex.EncodeToString(k[:]) }

// String returns the key's ID instead of the key, so that the key is not logged by accident.
func (k Key) String() string { return "key " + k.id() }

// id returns 16 hex digits that identify the key without revealing it.
func (k Key) id() string {
	mac := hmac.New(sha256.New, k[:])
	mac.Write([]byte("saltpeter key id v1"))
	return hex.EncodeToString(mac.Sum(nil)[:8])
}

// derive returns n bytes derived from the key and label with HKDF.
func (k Key) derive(label string, n int) ([]byte, error) {
	out, err := hkdf.Key(sha256.New, k[:], nil, label, n)
	if err != nil {
		return nil, fmt.Errorf("derive %q: %w", label, err)
	}
	return out, nil
}

// Parse parses a key file. The file has one key per line, newest first, as 64 hex digits or in base64. Empty lines and
// lines that begin with # are skipped.
func Parse(text []byte) ([]Key, error) {
	var keys []Key
	lines := bufio.NewScanner(bytes.NewReader(text))
	for lineNum := 1; lines.Scan(); lineNum++ {
		line := bytes.TrimSpace(lines.Bytes())
		if len(line) == 0 || line[0] == '#' {
			continue
		}
		k, ok := parseKey(string(line))
		if !ok {
			return nil, fmt.Errorf(
				"%w: line %d, of %d characters, is not a valid key (allowed: %d hex digits, or %d bytes in base64)",
				ErrKeyFile, lineNum, len(line), hex.EncodedLen(Size), Size)
		}
		keys = append(keys, k)
	}
	if err := lines.Err(); err != nil {
		return nil, fmt.Errorf("%w: %w", ErrKeyFile, err)
	}
	return keys, validateKeys(keys)
}

// parseKey parses a key in hex or base64. It accepts all common variants of base64, because other tools may
// write the key.
func parseKey(text string) (Key, bool) {
	raw, err := hex.DecodeString(text)
	if err != nil {
		// Convert any variant of base64 to the standard alphabet without padding.
		unpadded := strings.TrimRight(text, "=")
		standard := strings.NewReplacer("-", "+", "_", "/").Replace(unpadded)
		raw, err = base64.RawStdEncoding.DecodeString(standard)
	}
	if err != nil || len(raw) != Size {
		return Key{}, false
	}
	return Key(raw), true
}

// validateKeys checks that there are between 1 and maxKeys keys, with no duplicates.
func validateKeys(keys []Key) error {
	if len(keys) == 0 || len(keys) > maxKeys {
		return fmt.Errorf("%w: %d keys listed (allowed: 1 to %d)", ErrKeyFile, len(keys), maxKeys)
	}
	seen := make(map[Key]bool, len(keys))
	for _, k := range keys {
		if seen[k] {
			return fmt.Errorf("%w: a key is listed twice", ErrKeyFile)
		}
		seen[k] = true
	}
	return nil
}

// Load reads a key file. If the file is missing, the error wraps fs.ErrNotExist.
//
// If the file is accessible to all users, Load changes its mode to 0600 and sets Keyring.FileWasExposed. If the mode
// can't be changed, the error wraps ErrExposed.
func Load(path string) (*Keyring, error) {
	info, err := os.Stat(path)
	if err != nil {
		return nil, fmt.Errorf("load keys: %w", err)
	}
	text, err := os.ReadFile(path)
	if err != nil {
		return nil, fmt.Errorf("load keys: %w", err)
	}
	keys, err := Parse(text)
	if err != nil {
		return nil, fmt.Errorf("load keys: %s: %w", path, err)
	}
	keyring, err := NewKeyring(keys...)
	if err != nil {
		return nil, err
	}

	accessibleToAll := info.Mode().Perm()&0o007 != 0
	if !accessibleToAll {
		return keyring, nil
	}
	// Change the mode only after parsing succeeded, because path could have named an unrelated file.
	if err := os.Chmod(path, 0o600); err != nil {
		return nil, fmt.Errorf(
			"load keys: %w: %s has mode %04o (allowed: 0600, or 0640 for a group of its own), "+
				"and this node can't change it: %w",
			ErrExposed, path, info.Mode().Perm(), err)
	}
	keyring.FileWasExposed = true
	return keyring, nil
}

// LoadOrCreate reads the key file at path. If the file does not exist, LoadOrCreate creates it with a new key and mode
// 0600. It never overwrites an existing file.
func LoadOrCreate(path string) (*Keyring, error) {
	keyring, err := Load(path)
	if !errors.Is(err, fs.ErrNotExist) {
		return keyring, err
	}

	key := Generate()
	// Write atomically, because a file truncated by a crash would lock the node out of its cluster.
	if err := fileutil.CreateAtomic(path, []byte(key.Hex()+"\n")); err != nil {
		return nil, fmt.Errorf("create key file: %w", err)
	}
	return NewKeyring(key)
}
