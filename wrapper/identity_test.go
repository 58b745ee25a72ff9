package wrapper

import (
	"bytes"
	"crypto/ecdsa"
	"crypto/ed25519"
	"crypto/elliptic"
	"crypto/rand"
	"crypto/rsa"
	"crypto/x509"
	"encoding/pem"
	"errors"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"sync"
	"syscall"
	"testing"
	"testing/synctest"
	"time"

	"github.com/syscollective/saltpeter/internal/test/testenv"
	"github.com/syscollective/saltpeter/internal/wire"
)

// testSaltKey returns a minion's RSA key. It is generated only once, because that is slow.
var testSaltKey = sync.OnceValue(func() *rsa.PrivateKey {
	key, err := rsa.GenerateKey(rand.Reader, 2048)
	if err != nil {
		panic(err) // there is no testing.T to fail here
	}
	return key
})

func writePEM(t testing.TB, block *pem.Block) string {
	t.Helper()
	path := filepath.Join(t.TempDir(), "minion.pem")
	if err := os.WriteFile(path, pem.EncodeToMemory(block), 0o400); err != nil {
		t.Fatal(err)
	}
	return path
}

func encodePKCS8(t testing.TB, key any) *pem.Block {
	t.Helper()
	der, err := x509.MarshalPKCS8PrivateKey(key)
	if err != nil {
		t.Fatal(err)
	}
	return &pem.Block{Type: "PRIVATE KEY", Bytes: der}
}

func TestLoadIdentityFileKey(t *testing.T) {
	path, public := writeEd25519Key(t, t.TempDir())
	prove, err := loadIdentityProver(identityFile, path)
	if err != nil {
		t.Fatal(err)
	}
	proof, err := prove([]byte("transcript"))
	if err != nil || proof.Kind != wire.ProofFileKey ||
		!ed25519.Verify(public, []byte("transcript"), proof.Signature) || !public.Equal(ed25519.PublicKey(proof.Key)) {
		t.Errorf("proof = %+v, %v, want a valid signature by the file key", proof, err)
	}
	if prove, err := loadIdentityProver(identityToken, ""); prove != nil || err != nil {
		t.Errorf("token identity: err = %v, want no prover and no error", err)
	}
}

func TestLoadIdentitySaltKey(t *testing.T) {
	key := testSaltKey()
	for name, block := range map[string]*pem.Block{
		"PKCS 1": {Type: "RSA PRIVATE KEY", Bytes: x509.MarshalPKCS1PrivateKey(key)},
		"PKCS 8": encodePKCS8(t, key),
	} {
		prove, err := loadIdentityProver(identitySalt, writePEM(t, block))
		if err != nil {
			t.Fatalf("%s: loadIdentityProver failed: %v", name, err)
		}
		proof, err := prove([]byte("transcript"))
		if err != nil || proof.Kind != wire.ProofSaltKey ||
			!wire.VerifySaltSignature(&key.PublicKey, []byte("transcript"), proof.Signature) {
			t.Errorf("%s: proof = %+v, %v, want a valid signature by the Salt key", name, proof, err)
		}
		if wire.VerifySaltSignature(&key.PublicKey, []byte("transcripT"), proof.Signature) {
			t.Errorf("%s: the proof also verifies for a different transcript", name)
		}
	}
}

func TestLoadIdentityRejectsBadKeys(t *testing.T) {
	small, err := rsa.GenerateKey(rand.Reader, 1024)
	if err != nil {
		t.Skip(err) // this Go version can't generate such a small key
	}
	ecdsaKey, err := ecdsa.GenerateKey(elliptic.P256(), rand.Reader)
	if err != nil {
		t.Fatal(err)
	}
	_, ed25519Key, _ := ed25519.GenerateKey(nil)
	rsaPEM := &pem.Block{Type: "RSA PRIVATE KEY", Bytes: x509.MarshalPKCS1PrivateKey(testSaltKey())}
	truncated := &pem.Block{Type: rsaPEM.Type, Bytes: rsaPEM.Bytes[:len(rsaPEM.Bytes)-9]}
	encrypted := &pem.Block{
		Type:    rsaPEM.Type,
		Bytes:   []byte("x"),
		Headers: map[string]string{"Proc-Type": "4,ENCRYPTED", "DEK-Info": "AES-256-CBC,00"},
	}
	huge := filepath.Join(t.TempDir(), "huge")
	if err := os.WriteFile(huge, bytes.Repeat([]byte("x"), maxKeyFileSize+1), 0o600); err != nil {
		t.Fatal(err)
	}
	for name, tt := range map[string]struct{ kind, path, want string }{
		"small":       {identitySalt, writePEM(t, encodePKCS8(t, small)), "1024 bits"},
		"a curve":     {identitySalt, writePEM(t, encodePKCS8(t, ecdsaKey)), "allowed: RSA"},
		"Ed25519":     {identitySalt, writePEM(t, encodePKCS8(t, ed25519Key)), "allowed: RSA"},
		"RSA as file": {identityFile, writePEM(t, encodePKCS8(t, testSaltKey())), "allowed: Ed25519"},
		"public": {identitySalt, writePEM(t, &pem.Block{Type: "PUBLIC KEY", Bytes: []byte("x")}),
			`holds a "PUBLIC KEY"`},
		"torn":         {identitySalt, writePEM(t, truncated), "minion.pem: "},
		"encrypted":    {identitySalt, writePEM(t, encrypted), "passphrase"},
		"no PEM":       {identitySalt, "/etc/passwd", "no PEM block"},
		"too large":    {identitySalt, huge, "not a file of at most"},
		"a directory":  {identitySalt, t.TempDir(), "not a file of at most"},
		"endless":      {identitySalt, "/dev/zero", "not a file of at most"},
		"absent":       {identitySalt, "/no/such/minion.pem", "/no/such/minion.pem can't be read by user "},
		"none":         {identitySalt, "", "needs the path"},
		"unknown kind": {"magic", "", "allowed: salt-key, ed25519-file, token"},
	} {
		if _, err := loadIdentityProver(tt.kind, tt.path); err == nil || !strings.Contains(err.Error(), tt.want) {
			t.Errorf("%s: got %v, want %q", name, err, tt.want)
		}
		// The precheck reports most of these problems to the launcher.
		passesPrecheck := name == "small" || name == "a curve" || name == "Ed25519" || name == "RSA as file"
		if err := quickValidateKeyFile(tt.kind, tt.path); (err == nil) != passesPrecheck {
			t.Errorf("%s: precheck = %v, want it to pass only for a wrong key type or size", name, err)
		}
	}
}

// If only root can read the key, the error names the path and the user who can't read it.
func TestLaunchReportsUnreadableKey(t *testing.T) {
	testenv.RequireRoot(t)
	dir, err := os.MkdirTemp("", "key") // other users can't enter the parent of t.TempDir
	if err != nil {
		t.Fatal(err)
	}
	defer os.RemoveAll(dir)
	bin := filepath.Join(dir, "sp_wrapper")
	program, err := os.ReadFile(buildBinary(t, ""))
	if err != nil {
		t.Fatal(err)
	}
	key := filepath.Join(dir, "minion.pem")
	err = errors.Join(
		os.WriteFile(bin, program, 0o755),
		os.WriteFile(key, []byte("root's"), 0o400),
		os.Chmod(dir, 0o755),
	)
	if err != nil {
		t.Fatal(err)
	}
	cmd := exec.Command(bin, "launch", "--id", "20261123000000000000", "--machine", "m", "--cluster", "c",
		"--urls", "wss://a", "--token", "t", "--pin", strings.Repeat("ab", 32), "--identity", "salt-key", "--key", key)
	cmd.SysProcAttr = &syscall.SysProcAttr{Credential: &syscall.Credential{Uid: 65534, Gid: 65534}}
	out, err := cmd.CombinedOutput()
	want := "--key: " + key + " can't be read by user "
	if err == nil || !strings.Contains(string(out), want) ||
		!strings.Contains(string(out), "uid 65534): permission denied") {
		t.Errorf("launch = %v, output %s, want a failure reporting the unreadable key", err, out)
	}
}

// A node that can't verify the wrapper's identity sends it to other nodes. The wrapper returns to that node only if no
// other node accepts it.
func TestSessionTriesOtherNodesAfterHelloRejection(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f := newSessionFixture(t, 3, printThenExit("x", time.Second, 0))
		f.node("a").redirectHello, f.node("b").redirectHello = true, true
		f.start(t)
		f.waitForExit(t, time.Minute)
		if target := f.firstTarget(); target.final == nil || target.final.Code != 0 {
			t.Errorf("final = %+v, want code 0", target.final)
		}
		if a, b := f.node("a").hellos, f.node("b").hellos; a > 1 || b > 1 {
			t.Errorf("the rejecting nodes got %d and %d hellos, want at most 1 each", a, b)
		}
	})
	synctest.Test(t, func(t *testing.T) {
		f := newSessionFixture(t, 2, printThenExit("x", time.Second, 0))
		f.node("a").redirectHello, f.node("b").redirectHello = true, true
		start := time.Now()
		f.start(t)
		time.Sleep(20 * time.Second)
		synctest.Wait()
		f.state.mu.Lock()
		if a, b := f.node("a").hellos, f.node("b").hellos; a < 2 || b < 2 || a+b > 30 {
			t.Errorf("%d and %d hellos in 20s, want at least 2 each and at most 30 in total", a, b)
		}
		f.node("b").redirectHello = false
		f.state.mu.Unlock()
		f.waitForExit(t, time.Minute)
		target := f.firstTarget()
		if target.final == nil || target.final.Code != 0 || time.Since(start) > 40*time.Second {
			t.Errorf("final = %+v after %v, want code 0 within 40s", target.final, time.Since(start))
		}
	})
}

// The node a was recovered by mistake, so it refuses the token. The launch prefers it.
func TestSessionTriesEachNodeOnceAfterTokenIsRefused(t *testing.T) {
	refuse := func(n *fakeNode) { n.helloRejection = wire.TokenRefused }
	stop := func(n *fakeNode) { n.down = true }
	keep := func(*fakeNode) {}
	tests := []struct {
		name                    string
		b, c                    func(*fakeNode)
		wantRuns, wantHellosToA int
	}{
		{"the others accept it", keep, keep, 1, 1},
		{"one other accepts it", refuse, keep, 1, 1},
		{"one other is down", stop, keep, 1, 1},
		{"all refuse it", refuse, refuse, 0, 1},
		{"the others are down", stop, stop, 0, 2},
	}
	for _, test := range tests {
		t.Run(test.name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				f := newSessionFixture(t, 3, printThenExit("x", time.Second, 0))
				f.opts.PreferredURLs = f.opts.URLs[:1]
				refuse(f.node("a"))
				test.b(f.node("b"))
				test.c(f.node("c"))

				f.start(t)
				f.waitForExit(t, 20*time.Second)

				runs, hellos := f.executor.executedCount(), f.node("a").hellos
				if runs != test.wantRuns || hellos != test.wantHellosToA || f.node("b").hellos > 1 {
					t.Errorf("%d executions, after %d and %d hellos to a and b; want %d, after %d and at most 1",
						runs, hellos, f.node("b").hellos, test.wantRuns, test.wantHellosToA)
				}
			})
		})
	}
}
