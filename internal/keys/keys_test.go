package keys

import (
	"bytes"
	"encoding/base64"
	"encoding/hex"
	"errors"
	"io/fs"
	"os"
	"path/filepath"
	"runtime"
	"strings"
	"syscall"
	"testing"

	_ "github.com/syscollective/saltpeter/internal/test/cleanenv"
	"github.com/syscollective/saltpeter/internal/test/testenv"
)

// testKey returns a deterministic key in which every byte is b.
func testKey(b byte) Key { return Key(bytes.Repeat([]byte{b}, Size)) }

func mustKeyring(t *testing.T, keys ...Key) *Keyring {
	t.Helper()
	r, err := NewKeyring(keys...)
	if err != nil {
		t.Fatal(err)
	}
	return r
}

// The derived values are part of the protocol. Changing them would keep nodes and wrappers of different releases from
// connecting to each other.
func TestDerivedValuesMatchGolden(t *testing.T) {
	r := mustKeyring(t, testKey(1))
	derived := r.secrets[0]
	node, gateway := derived.nodeCA.spkiHash(), derived.gatewayCA.spkiHash()
	got := map[string]string{
		"id":     derived.id,
		"node":   hex.EncodeToString(node[:]),
		"pin":    Pin(gateway).String(),
		"sni":    Pin(gateway).ServerName(),
		"token":  r.StartToken(1, "c", "20260101000000000000"),
		"gossip": hex.EncodeToString(derived.gossipKey),
	}
	for name, want := range golden {
		if got[name] != want {
			t.Errorf("%s = %s, want %s", name, got[name], want)
		}
	}
}

func TestAuthoritiesAreDeterministic(t *testing.T) {
	a, b := mustKeyring(t, testKey(1)), mustKeyring(t, testKey(1))
	if !bytes.Equal(a.secrets[0].nodeCA.cert.Raw, b.secrets[0].nodeCA.cert.Raw) ||
		!bytes.Equal(a.secrets[0].gatewayCA.cert.Raw, b.secrets[0].gatewayCA.cert.Raw) {
		t.Fatal("the same key produced different CA certificates")
	}
	if a.secrets[0].nodeCA.spkiHash() == a.secrets[0].gatewayCA.spkiHash() {
		t.Fatal("nodes and wrappers share an authority")
	}
}

func TestLoadOrCreateWritesOnceAndReadsBack(t *testing.T) {
	path := filepath.Join(t.TempDir(), "key")
	first, err := LoadOrCreate(path)
	if err != nil {
		t.Fatal(err)
	}
	info, err := os.Stat(path)
	if err != nil || info.Mode().Perm() != 0o600 {
		t.Fatalf("mode = %v, %v, want 0600", info.Mode(), err)
	}
	second, err := LoadOrCreate(path)
	if err != nil {
		t.Fatal(err)
	}
	if first.GatewayCAPin() != second.GatewayCAPin() {
		t.Fatal("the second LoadOrCreate generated a new key")
	}
	files, err := os.ReadDir(filepath.Dir(path))
	if err != nil || len(files) != 1 {
		t.Fatalf("files = %v, %v, want only the key file", files, err)
	}
}

func TestLoadRejectsInvalidFiles(t *testing.T) {
	good := testKey(1).Hex()
	tests := map[string]struct {
		text string
		want error
	}{
		"empty":    {"\n# nothing\n", ErrKeyFile},
		"short":    {good[:62], ErrKeyFile},
		"not hex":  {strings.Repeat("x", 64), ErrKeyFile},
		"twice":    {good + "\n" + good, ErrKeyFile},
		"too many": {keyFileText(maxKeys + 1), ErrKeyFile},
	}
	for name, tt := range tests {
		t.Run(name, func(t *testing.T) {
			path := filepath.Join(t.TempDir(), "key")
			if err := os.WriteFile(path, []byte(tt.text), 0o644); err != nil {
				t.Fatal(err)
			}
			if _, err := Load(path); !errors.Is(err, tt.want) {
				t.Fatalf("Load: %v, want %v", err, tt.want)
			}
			if _, err := LoadOrCreate(path); err == nil {
				t.Fatal("LoadOrCreate accepted an invalid file")
			}
			if text, _ := os.ReadFile(path); string(text) != tt.text {
				t.Fatal("the file was changed")
			}
			if info, _ := os.Stat(path); info.Mode().Perm() != 0o644 {
				t.Fatal("the mode of an invalid key file was changed")
			}
		})
	}
	if _, err := Load(filepath.Join(t.TempDir(), "none")); !errors.Is(err, fs.ErrNotExist) {
		t.Fatalf("Load of a missing file = %v, want ErrNotExist", err)
	}
}

// A key file created with the usual umask is world-readable. Load must restrict its mode instead of failing or leaving
// it readable.
func TestLoadRestrictsFileMode(t *testing.T) {
	dir, err := os.MkdirTemp("", "keys") // other users can't enter t.TempDir's parent directory
	if err != nil {
		t.Fatal(err)
	}
	defer os.RemoveAll(dir)
	path := filepath.Join(dir, "key")
	if err := errors.Join(os.Chmod(dir, 0o755), os.WriteFile(path, []byte(testKey(1).Hex()), 0o644)); err != nil {
		t.Fatal(err)
	}
	if testenv.HasRoot() { // only root can act as a user who does not own the file
		loadErr := make(chan error)
		go func() {
			runtime.LockOSThread() // the thread, and with it the changed user ID, ends with this goroutine
			syscall.RawSyscall(syscall.SYS_SETRESUID, 65534, 65534, 65534)
			_, err := Load(path)
			loadErr <- err
		}()
		if err := <-loadErr; !errors.Is(err, ErrExposed) || !errors.Is(err, fs.ErrPermission) {
			t.Errorf("Load of another user's file = %v, want ErrExposed and ErrPermission", err)
		}
	}
	for _, exposed := range []bool{true, false} {
		keyring, err := Load(path)
		if err != nil || keyring.FileWasExposed != exposed {
			t.Fatalf("%+v, %v, want exposed %v", keyring, err, exposed)
		}
		if info, _ := os.Stat(path); info.Mode().Perm() != 0o600 {
			t.Errorf("mode = %v, want 0600", info.Mode())
		}
	}
}

func TestParseAcceptsBase64(t *testing.T) {
	want := testKey(0xfb) // its base64 encoding contains + and /
	for _, text := range []string{
		want.Hex(), strings.ToUpper(want.Hex()),
		base64.StdEncoding.EncodeToString(want[:]), base64.RawStdEncoding.EncodeToString(want[:]),
		base64.RawURLEncoding.EncodeToString(want[:]),
	} {
		if got, err := Parse([]byte(text + "\n")); err != nil || len(got) != 1 || got[0] != want {
			t.Errorf("Parse(%s) = %v, %v, want the one encoded key", text, got, err)
		}
	}
	for _, size := range []int{Size - 1, Size + 1, 2 * Size} {
		if _, err := Parse([]byte(base64.StdEncoding.EncodeToString(make([]byte, size)))); !errors.Is(err, ErrKeyFile) {
			t.Errorf("Parse of a %d-byte key = %v, want ErrKeyFile", size, err)
		}
	}
}

func keyFileText(n int) string {
	var text strings.Builder
	for i := range n {
		text.WriteString(testKey(byte(i)).Hex() + "\n")
	}
	return text.String()
}

func TestKeyStringHidesKey(t *testing.T) {
	k := testKey(7)
	if strings.Contains(k.String(), k.Hex()[:8]) {
		t.Fatalf("String shows the key: %s", k)
	}
}

func TestStartTokens(t *testing.T) {
	old := mustKeyring(t, testKey(1))
	both := mustKeyring(t, testKey(2), testKey(1))
	other := mustKeyring(t, testKey(3))
	token := old.StartToken(4, "cluster", "launch")
	tests := map[string]struct {
		keyring         *Keyring
		token           string
		epoch           uint64
		cluster, launch string
		ok              bool
	}{
		"as signed":       {old, token, 4, "cluster", "launch", true},
		"older key":       {both, token, 4, "cluster", "launch", true},
		"unknown key":     {other, token, 4, "cluster", "launch", false},
		"other epoch":     {old, token, 5, "cluster", "launch", false},
		"other cluster":   {old, token, 4, "clusterx", "launch", false},
		"other launch":    {old, token, 4, "cluster", "launch2", false},
		"moved boundary":  {old, token, 4, "clusterl", "aunch", false},
		"empty":           {old, "", 4, "cluster", "launch", false},
		"cut":             {old, token[:42], 4, "cluster", "launch", false},
		"with a newline":  {old, token + "\n", 4, "cluster", "launch", false},
		"last bits wrong": {old, token[:42] + "_", 4, "cluster", "launch", false},
	}
	for name, tt := range tests {
		t.Run(name, func(t *testing.T) {
			err := tt.keyring.VerifyStartToken(tt.token, tt.epoch, tt.cluster, tt.launch)
			if (tt.ok && err != nil) || (!tt.ok && !errors.Is(err, ErrToken)) {
				t.Fatalf("VerifyStart: %v, want ok = %v", err, tt.ok)
			}
		})
	}
	if both.StartToken(4, "cluster", "launch") == token {
		t.Fatal("different keys produced the same token")
	}
}

func TestLaunchSelectsKeyByID(t *testing.T) {
	old, both := mustKeyring(t, testKey(1)), mustKeyring(t, testKey(2), testKey(1))
	if both.NewestID() == old.NewestID() || !both.HasKey(old.NewestID()) || !both.HasKey("") ||
		old.HasKey(both.NewestID()) {
		t.Fatal("NewestID or HasKey disagrees with the keys in the keyrings")
	}
	token, pin, ok := both.LaunchCredentials(old.NewestID(), 4, "c", "l")
	if !ok || pin != old.GatewayCAPin() || token != old.StartToken(4, "c", "l") {
		t.Errorf("credentials for the old key ID = %q, %s, %t, want the old key's", token, pin, ok)
	}
	for _, id := range []string{"", both.NewestID()} {
		token, pin, ok = both.LaunchCredentials(id, 4, "c", "l")
		if !ok || pin != both.GatewayCAPin() || token != both.StartToken(4, "c", "l") {
			t.Errorf("credentials for key ID %q = %q, %s, %t, want the newest key's", id, token, pin, ok)
		}
	}
	if token, _, ok := old.LaunchCredentials(both.NewestID(), 4, "c", "l"); ok || token != "" {
		t.Error("got launch credentials for an unknown key ID")
	}
}

func TestPinRoundTrip(t *testing.T) {
	pin := mustKeyring(t, testKey(1)).GatewayCAPin()
	got, err := ParsePin(pin.String())
	if err != nil || got != pin {
		t.Fatalf("ParsePin = %v, %v, want the original pin", got, err)
	}
	for _, bad := range []string{"", pin.String()[:63], strings.Repeat("g", 64)} {
		if _, err := ParsePin(bad); err == nil {
			t.Errorf("ParsePin(%q) succeeded, want an error", bad)
		}
	}
	label, _, _ := strings.Cut(pin.ServerName(), ".")
	if len(label) > 63 || strings.Contains(pin.String(), label) {
		t.Fatalf("label %q is too long or part of the pin", label)
	}
}

func FuzzParse(f *testing.F) {
	f.Add([]byte(testKey(1).Hex()))
	f.Add([]byte("# two\n" + keyFileText(2)))
	f.Fuzz(func(t *testing.T, text []byte) {
		keys, err := Parse(text)
		if err == nil && (len(keys) == 0 || len(keys) > maxKeys) {
			t.Fatalf("Parse returned %d keys without an error, want 1 to maxKeys", len(keys))
		}
	})
}
