package app

import (
	"bytes"
	"errors"
	"log/slog"
	"os"
	"strings"
	"testing"

	"github.com/syscollective/saltpeter"
)

func TestNewRequiresKeyFileWithJoin(t *testing.T) {
	dir, node := setUpNode(t, "--join", unreachableAddr)
	node.KeyFile = ""
	_, err := New(Options{Node: node})
	if e, ok := errors.AsType[*saltpeter.Error](err); !ok || e.Code != saltpeter.CodeConfig ||
		!strings.Contains(e.Hint, "--key-file") {
		t.Fatalf("%v", err)
	}
	if _, err := os.Stat(dir + "/data/key"); err == nil {
		t.Fatal("it made a key of its own, which no other node has")
	}
}

func TestNewWarnsAboutExposedKeyFile(t *testing.T) {
	dir, node := setUpNode(t)
	if err := os.Chmod(dir+"/key", 0o644); err != nil {
		t.Fatal(err)
	}
	var log bytes.Buffer
	a, err := New(Options{Node: node, Log: slog.New(slog.NewTextHandler(&log, nil))})
	if err != nil {
		t.Fatal(err)
	}
	a.Close()
	if !strings.Contains(log.String(), "the key file was readable by others and is now mode 0600") {
		t.Errorf("log: %s", &log)
	}
}
