package wrapper

import (
	"crypto/ed25519"
	"crypto/rsa"
	"crypto/x509"
	"encoding/asn1"
	"encoding/pem"
	"errors"
	"fmt"
	"os"
	"os/user"
	"strconv"
	"strings"

	"github.com/syscollective/saltpeter/internal/model"
	"github.com/syscollective/saltpeter/internal/wire"
)

// The values of the --identity flag.
const (
	// identitySalt makes a wrapper prove its identity with the Salt minion's own key, <pki_dir>/minion.pem.
	identitySalt = model.IdentitySaltKey
	// identityToken means that a wrapper authenticates only with the token from its command line. The wrapper does not
	// use a key to prove its identity.
	identityToken = model.IdentityToken
	// identityFile makes a wrapper prove its identity with an Ed25519 key file, as simulated machines do.
	identityFile = wire.ProofFileKey
)

var errKeyEncrypted = errors.New("is encrypted with a passphrase, which is not supported")

// maxKeyFileSize is the size limit of a key file, in bytes. A 16,384-bit key takes 13 KB.
const maxKeyFileSize = 64 << 10

// identityProver proves the machine's identity to a gateway, by signing the handshake's data (the transcript) with the
// machine's private key. A nil identityProver means that no proof is sent.
type identityProver func(transcript []byte) (*wire.IdentityProof, error)

// loadIdentityProver reads the private key at path and returns a function that proves the machine's identity with that
// key. kind is the value of the --identity flag. For identityToken, which needs no key, the function is nil.
func loadIdentityProver(kind, path string) (identityProver, error) {
	if kind == identityToken {
		return nil, nil
	}
	block, err := readIdentityKey(kind, path)
	if err != nil {
		return nil, err
	}

	newProver := newSaltKeyProver
	if kind == identityFile {
		newProver = newFileKeyProver
	}
	prove, err := newProver(block)
	if err != nil {
		return nil, fmt.Errorf("--key: %s: %w", path, err)
	}
	return prove, nil
}

// quickValidateKeyFile checks the private key at path for the most common problems. It is much cheaper than
// loadIdentityProver, because it does not fully parse the key.
func quickValidateKeyFile(kind, path string) error {
	if kind == identityToken {
		return nil
	}
	block, err := readIdentityKey(kind, path)
	if err != nil {
		return err
	}
	if err := validatePrivateKeyPEM(block); err != nil {
		return fmt.Errorf("--key: %s: %w", path, err)
	}
	return nil
}

// validatePrivateKeyPEM checks that a PEM block holds a complete, unencrypted private key of any type.
func validatePrivateKeyPEM(block *pem.Block) error {
	switch {
	case !strings.HasSuffix(block.Type, "PRIVATE KEY"):
		return fmt.Errorf("holds a %q, not a private key", block.Type)
	case block.Headers["DEK-Info"] != "" || strings.HasPrefix(block.Type, "ENCRYPTED"):
		return errKeyEncrypted
	}
	var key asn1.RawValue
	_, err := asn1.Unmarshal(block.Bytes, &key)
	return err
}

// readIdentityKey validates the values of the --identity and --key flags, and returns the key file's first PEM block.
// kind must not be identityToken, which has no key.
func readIdentityKey(kind, path string) (*pem.Block, error) {
	if kind != identitySalt && kind != identityFile {
		return nil, fmt.Errorf("--identity: %q (allowed: %s, %s, %s)", kind, identitySalt, identityFile, identityToken)
	}
	if path == "" {
		return nil, fmt.Errorf("--key: --identity %s needs the path of a private key", kind)
	}
	block, err := readKeyFile(path)
	if err != nil {
		return nil, fmt.Errorf("--key: %w", err)
	}
	return block, nil
}

// readKeyFile returns the first PEM block of a file.
func readKeyFile(path string) (*pem.Block, error) {
	info, err := os.Stat(path)
	if err != nil {
		return nil, unreadableKeyError(path, err)
	}
	if !info.Mode().IsRegular() || info.Size() > maxKeyFileSize {
		return nil, fmt.Errorf("%s is not a file of at most %d bytes", path, maxKeyFileSize)
	}
	text, err := os.ReadFile(path)
	if err != nil {
		return nil, unreadableKeyError(path, err)
	}
	block, _ := pem.Decode(text)
	if block == nil {
		return nil, fmt.Errorf("%s holds no PEM block", path)
	}
	return block, nil
}

// unreadableKeyError returns the error for a key file that can't be read. The error names the current user, because the
// key often belongs to another user.
func unreadableKeyError(path string, err error) error {
	name := "uid " + strconv.Itoa(os.Geteuid())
	if u, lookupErr := user.LookupId(strconv.Itoa(os.Geteuid())); lookupErr == nil {
		name = u.Username + " (" + name + ")"
	}
	if pathErr, ok := errors.AsType[*os.PathError](err); ok {
		err = pathErr.Err
	}
	return fmt.Errorf("%s can't be read by user %s: %w", path, name, err)
}

// newFileKeyProver returns a prover that signs with the Ed25519 key of a simulated machine.
func newFileKeyProver(block *pem.Block) (identityProver, error) {
	key, err := x509.ParsePKCS8PrivateKey(block.Bytes)
	if err != nil {
		return nil, err
	}
	private, ok := key.(ed25519.PrivateKey)
	if !ok {
		return nil, fmt.Errorf("holds a %T (allowed: Ed25519)", key)
	}
	return func(transcript []byte) (*wire.IdentityProof, error) {
		return wire.SignWithFileKey(private, transcript), nil
	}, nil
}

// newSaltKeyProver returns a prover that signs with a Salt minion's RSA key.
func newSaltKeyProver(block *pem.Block) (identityProver, error) {
	private, err := parseSaltKey(block)
	if err != nil {
		return nil, err
	}
	return func(transcript []byte) (*wire.IdentityProof, error) {
		return wire.SignWithSaltKey(private, transcript)
	}, nil
}

// parseSaltKey parses a minion's private key. Depending on its version, Salt writes the key as PKCS #1 or PKCS #8.
func parseSaltKey(block *pem.Block) (*rsa.PrivateKey, error) {
	var key any
	var err error
	switch {
	case block.Type == "ENCRYPTED PRIVATE KEY" || block.Headers["DEK-Info"] != "":
		return nil, errKeyEncrypted
	case block.Type == "RSA PRIVATE KEY":
		key, err = x509.ParsePKCS1PrivateKey(block.Bytes)
	case block.Type == "PRIVATE KEY":
		key, err = x509.ParsePKCS8PrivateKey(block.Bytes)
	default:
		return nil, fmt.Errorf("holds a %q (allowed: RSA PRIVATE KEY, PRIVATE KEY)", block.Type)
	}
	if err != nil {
		return nil, err
	}

	private, ok := key.(*rsa.PrivateKey)
	if !ok {
		return nil, fmt.Errorf("holds a %T (allowed: RSA)", key)
	}
	if bits := private.N.BitLen(); bits < wire.MinSaltKeyBits {
		return nil, fmt.Errorf("is an RSA key of %d bits (allowed: %d and more)", bits, wire.MinSaltKeyBits)
	}
	return private, nil
}
