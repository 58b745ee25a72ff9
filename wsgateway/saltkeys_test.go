package wsgateway

import (
	"bytes"
	"context"
	"crypto/ecdsa"
	"crypto/ed25519"
	"crypto/elliptic"
	"crypto/rand"
	"crypto/rsa"
	"crypto/x509"
	"encoding/pem"
	"errors"
	"iter"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/syscollective/saltpeter/internal/wire"
)

// minionKeys returns the RSA keys of two minions. They are generated only once.
var minionKeys = sync.OnceValue(func() (keys [2]*rsa.PrivateKey) {
	for i := range keys {
		var err error
		if keys[i], err = rsa.GenerateKey(rand.Reader, wire.MinSaltKeyBits); err != nil {
			panic(err) // acceptable in a test
		}
	}
	return keys
})

// fakeMaster holds the accepted keys of a Salt master.
type fakeMaster struct {
	mu      sync.Mutex
	keys    map[string][]byte
	readErr error
	reads   int
}

func (m *fakeMaster) readKey(_ context.Context, machine string) ([]byte, error) {
	m.mu.Lock()
	defer m.mu.Unlock()
	m.reads++
	if m.readErr != nil {
		return nil, m.readErr
	}
	text, ok := m.keys[machine]
	if !ok {
		return nil, ErrNoKey
	}
	return text, nil
}

// keysFromMasters returns a SaltKeySource that queries the masters in order, until the caller stops iterating.
func keysFromMasters(masters ...*fakeMaster) SaltKeySource {
	return func(ctx context.Context, machine string) iter.Seq2[[]byte, error] {
		return func(yield func([]byte, error) bool) {
			for _, m := range masters {
				if text, err := m.readKey(ctx, machine); !yield(text, err) {
					return
				}
			}
		}
	}
}

func (m *fakeMaster) acceptKey(machine string, text []byte) {
	m.mu.Lock()
	defer m.mu.Unlock()
	m.keys[machine] = text
}

func publicPEM(t testing.TB, key any) []byte {
	t.Helper()
	der, err := x509.MarshalPKIXPublicKey(key)
	if err != nil {
		t.Fatal(err)
	}
	return pem.EncodeToMemory(&pem.Block{Type: "PUBLIC KEY", Bytes: der})
}

func newFakeMaster(t testing.TB) *fakeMaster {
	keys := minionKeys()
	return &fakeMaster{
		keys: map[string][]byte{"web-1": publicPEM(t, keys[0].Public()), "web-2": publicPEM(t, keys[1].Public())},
	}
}

// transcriptParts holds the arguments of wire.HandshakeTranscript.
type transcriptParts struct {
	cluster, launch, machine   string
	nonce, challenge, exporter []byte
}

func (p transcriptParts) transcript() []byte {
	return wire.HandshakeTranscript(p.cluster, p.launch, p.machine, p.nonce, p.challenge, p.exporter)
}

func helloParts() transcriptParts {
	return transcriptParts{
		clusterID, testLaunch.String(), "web-1", []byte("nonce"), []byte("challenge"), []byte("exporter"),
	}
}

func mustSignProof(t testing.TB, key *rsa.PrivateKey, transcript []byte) *wire.IdentityProof {
	t.Helper()
	p, err := wire.SignWithSaltKey(key, transcript)
	if err != nil {
		t.Fatal(err)
	}
	return p
}

func TestSaltKeys(t *testing.T) {
	m, keys := newFakeMaster(t), minionKeys()
	small, err := rsa.GenerateKey(rand.Reader, 1024)
	if err != nil {
		t.Fatal(err)
	}
	curve, err := ecdsa.GenerateKey(elliptic.P256(), rand.Reader)
	if err != nil {
		t.Fatal(err)
	}
	edPublic, edPrivate, _ := ed25519.GenerateKey(nil)
	m.keys["small"] = publicPEM(t, small.Public())
	m.keys["curve"] = publicPEM(t, curve.Public())
	m.keys["edward"] = publicPEM(t, edPublic)
	m.keys["pkcs1"] = pem.EncodeToMemory(&pem.Block{
		Type: "RSA PUBLIC KEY", Bytes: x509.MarshalPKCS1PublicKey(&keys[0].PublicKey),
	})
	m.keys["torn"], m.keys["empty"] = m.keys["web-1"][:200], nil
	m.keys["private"] = pem.EncodeToMemory(&pem.Block{
		Type: "RSA PRIVATE KEY", Bytes: x509.MarshalPKCS1PrivateKey(keys[0]),
	})
	m.keys["huge"] = bytes.Repeat([]byte("x"), maxKeyPEMBytes+1)

	transcript := helloParts().transcript()
	ownProof := mustSignProof(t, keys[0], transcript)
	modifiedProof := func(change func(p *wire.IdentityProof)) *wire.IdentityProof {
		p := *ownProof
		p.Signature = bytes.Clone(p.Signature)
		change(&p)
		return &p
	}
	type testCase struct {
		machine string
		proof   *wire.IdentityProof
		want    error
	}
	table := map[string]testCase{
		"right":         {"web-1", ownProof, nil},
		"right, PKCS 1": {"pkcs1", ownProof, nil},
		"another's id":  {"web-2", ownProof, ErrIdentityRefused},
		"another's key": {"web-1", mustSignProof(t, keys[1], transcript), ErrIdentityRefused},
		"no proof":      {"web-1", nil, ErrIdentityRefused},
		"no signature": {"web-1", modifiedProof(func(p *wire.IdentityProof) { p.Signature = nil }),
			ErrIdentityRefused},
		"a bit": {"web-1", modifiedProof(func(p *wire.IdentityProof) { p.Signature[7] ^= 1 }),
			ErrIdentityRefused},
		"cut": {"web-1", modifiedProof(func(p *wire.IdentityProof) { p.Signature = p.Signature[:255] }),
			ErrIdentityRefused},
		"longer": {"web-1", modifiedProof(func(p *wire.IdentityProof) { p.Signature = append(p.Signature, 0) }),
			ErrIdentityRefused},
		"another kind": {"web-1", modifiedProof(func(p *wire.IdentityProof) { p.Kind = wire.ProofFileKey }),
			ErrIdentityRefused},
		"unknown kind": {"web-1", modifiedProof(func(p *wire.IdentityProof) { p.Kind = "" }),
			ErrIdentityRefused},
		"a key of its own":       {"web-1", wire.SignWithFileKey(edPrivate, transcript), ErrIdentityRefused},
		"small key":              {"small", mustSignProof(t, small, transcript), ErrIdentityRefused},
		"a curve":                {"curve", ownProof, ErrIdentityRefused},
		"Ed25519":                {"edward", ownProof, ErrIdentityRefused},
		"key not accepted":       {"ghost", ownProof, ErrIdentityUnavailable},
		"key torn":               {"torn", ownProof, ErrIdentityUnavailable},
		"key empty":              {"empty", ownProof, ErrIdentityUnavailable},
		"no public key":          {"private", ownProof, ErrIdentityUnavailable},
		"more than a key can be": {"huge", ownProof, ErrIdentityUnavailable},
	}
	for name, change := range map[string]func(*transcriptParts){
		"another cluster":    func(p *transcriptParts) { p.cluster = "c" },
		"another launch":     func(p *transcriptParts) { p.launch = (testLaunch + 1).String() },
		"another machine":    func(p *transcriptParts) { p.machine = "web-2" },
		"another nonce":      func(p *transcriptParts) { p.nonce = []byte("noncf") },
		"another challenge":  func(p *transcriptParts) { p.challenge = []byte("challengf") },
		"another connection": func(p *transcriptParts) { p.exporter = []byte("another connection") },
		"a moved border":     func(p *transcriptParts) { p.nonce, p.challenge = []byte("noncec"), []byte("hallenge") },
	} {
		p := helloParts()
		change(&p)
		table[name] = testCase{"web-1", mustSignProof(t, keys[0], p.transcript()), ErrIdentityRefused}
	}
	for name, tc := range table {
		err := NewSaltKeyVerifier(keysFromMasters(m)).Verify(t.Context(), tc.machine, tc.proof, transcript)
		if !errors.Is(err, tc.want) {
			t.Errorf("%s: got %v, want %v", name, err, tc.want)
		}
	}
}

// One matching key from any master is enough. If any master's key is unavailable, the proof must not be rejected.
func TestSaltKeysWithSeveralMasters(t *testing.T) {
	keys := minionKeys()
	transcript := helloParts().transcript()
	ownProof := mustSignProof(t, keys[0], transcript)
	keyPEM := func(i int) []byte { return publicPEM(t, keys[i].Public()) }
	masterWith := func(text []byte) *fakeMaster { return &fakeMaster{keys: map[string][]byte{"web-1": text}} }
	unreachable := &fakeMaster{readErr: errors.New("master is away")}
	small, err := rsa.GenerateKey(rand.Reader, 1024)
	if err != nil {
		t.Fatal(err)
	}
	stale := masterWith(keyPEM(1))
	matching := masterWith(keyPEM(0))
	corrupt := masterWith([]byte("torn"))
	weak := masterWith(publicPEM(t, small.Public()))
	for name, tc := range map[string]struct {
		masters []*fakeMaster
		want    error
	}{
		"a stale one first":             {[]*fakeMaster{stale, matching}, nil},
		"a stale one last":              {[]*fakeMaster{matching, stale}, nil},
		"the first is away":             {[]*fakeMaster{unreachable, matching}, nil},
		"a torn and a weak one first":   {[]*fakeMaster{corrupt, weak, matching}, nil},
		"stale ones only":               {[]*fakeMaster{stale, stale}, ErrIdentityRefused},
		"a stale and a weak one":        {[]*fakeMaster{weak, stale}, ErrIdentityRefused},
		"a stale one, the other away":   {[]*fakeMaster{stale, unreachable}, ErrIdentityUnavailable},
		"the first away, a stale one":   {[]*fakeMaster{unreachable, stale}, ErrIdentityUnavailable},
		"a stale one, the other torn":   {[]*fakeMaster{stale, corrupt}, ErrIdentityUnavailable},
		"no master":                     {nil, ErrIdentityUnavailable},
		"all away":                      {[]*fakeMaster{unreachable, unreachable}, ErrIdentityUnavailable},
		"a stale one between, one away": {[]*fakeMaster{unreachable, stale, matching}, nil},
	} {
		err := NewSaltKeyVerifier(keysFromMasters(tc.masters...)).Verify(t.Context(), "web-1", ownProof, transcript)
		if !errors.Is(err, tc.want) || (tc.want == ErrIdentityUnavailable && errors.Is(err, ErrIdentityRefused)) {
			t.Errorf("%s: got %v, want %v", name, err, tc.want)
		}
	}
	if matching.reads == 0 || stale.reads == 0 {
		t.Error("the keys of the matching or the stale master were never read")
	}
}

// FuzzSaltKeys verifies arbitrary signatures against arbitrary key text. Verify must not crash or accept an invalid
// proof.
func FuzzSaltKeys(f *testing.F) {
	keys := minionKeys()
	transcript := helloParts().transcript()
	validProof := mustSignProof(f, keys[0], transcript)
	text := publicPEM(f, keys[0].Public())
	f.Add(text, []byte(validProof.Signature))
	f.Add(text, []byte{})
	f.Add(pem.EncodeToMemory(&pem.Block{Type: "RSA PUBLIC KEY", Bytes: x509.MarshalPKCS1PublicKey(&keys[1].PublicKey)}),
		[]byte(validProof.Signature))
	f.Add([]byte("-----BEGIN PUBLIC KEY-----\n-----END PUBLIC KEY-----\n"), []byte("x"))
	f.Fuzz(func(t *testing.T, text, signature []byte) {
		s := NewSaltKeyVerifier(keysFromMasters(&fakeMaster{keys: map[string][]byte{"web-1": text}}))
		err := s.Verify(t.Context(), "web-1", &wire.IdentityProof{Kind: wire.ProofSaltKey, Signature: signature},
			transcript)
		key, parseErr := parseSaltKey(text)
		switch {
		case parseErr == nil && key.N.BitLen() < wire.MinSaltKeyBits:
			t.Fatalf("a key of %d bits was accepted, want at least MinSaltKeyBits", key.N.BitLen())
		case err == nil && key.Equal(&keys[0].PublicKey) &&
			!wire.VerifySaltSignature(&keys[0].PublicKey, transcript, signature):
			t.Fatal("an invalid signature was accepted")
		case err != nil && !errors.Is(err, ErrIdentityRefused) && !errors.Is(err, ErrIdentityUnavailable):
			t.Fatal(err)
		}
	})
}

// BenchmarkSaltKeys measures the verification of one proof.
func BenchmarkSaltKeys(b *testing.B) {
	m, keys := newFakeMaster(b), minionKeys()
	transcript := helloParts().transcript()
	proof := mustSignProof(b, keys[0], transcript)
	s := NewSaltKeyVerifier(keysFromMasters(m))
	for b.Loop() {
		if err := s.Verify(b.Context(), "web-1", proof, transcript); err != nil {
			b.Fatal(err)
		}
	}
}

// While no master responds, the key that last verified a machine stays valid for an hour. The cached key is never used
// if a master reports that the machine has no key or a different one.
func TestSaltKeysUsesCacheWhileMastersAreDown(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		m := newFakeMaster(t)
		k := NewSaltKeyVerifier(keysFromMasters(m))
		transcript := []byte("transcript")
		proof, err := wire.SignWithSaltKey(minionKeys()[0], transcript)
		if err != nil {
			t.Fatal(err)
		}
		verify := func(machine string) error { return k.Verify(t.Context(), machine, proof, transcript) }
		m.readErr = errors.New("silence")
		if err := verify("web-1"); !errors.Is(err, ErrIdentityUnavailable) {
			t.Errorf("Verify with no master and no cached key = %v, want ErrIdentityUnavailable", err)
		}
		m.readErr = nil
		if err := verify("web-1"); err != nil {
			t.Fatal(err)
		}
		m.readErr = errors.New("silence")
		if err := verify("web-1"); err != nil {
			t.Errorf("Verify with no master but a cached key = %v, want nil", err)
		}
		if err := verify("web-2"); err == nil {
			t.Error("the cached key of web-1 verified web-2")
		}
		time.Sleep(keyCacheTTL)
		if err := verify("web-1"); !errors.Is(err, ErrIdentityUnavailable) {
			t.Errorf("Verify after the cache expired = %v, want ErrIdentityUnavailable", err)
		}
		m.readErr = nil
		if err := verify("web-1"); err != nil {
			t.Fatal(err)
		}
		delete(m.keys, "web-1")
		if err := verify("web-1"); !errors.Is(err, ErrNoKey) {
			t.Errorf("Verify after the key was deleted = %v, want ErrNoKey", err)
		}
		m.acceptKey("web-1", publicPEM(t, minionKeys()[1].Public()))
		if err := verify("web-1"); !errors.Is(err, ErrIdentityRefused) {
			t.Errorf("Verify after the key was replaced = %v, want ErrIdentityRefused", err)
		}
	})
}
