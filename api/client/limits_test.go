package client

import (
	"bufio"
	"errors"
	"io"
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"
)

func TestStreamLimitsEventOfManyLines(t *testing.T) {
	server := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) {
		io.WriteString(w, strings.Repeat("data: "+strings.Repeat("x", maxEventBytes/4)+"\n", 5)+"\n")
	}))
	defer server.Close()
	addrs, err := ParseAddrs(server.URL)
	if err != nil {
		t.Fatal(err)
	}
	c, err := New(Config{Addrs: addrs})
	if err != nil {
		t.Fatal(err)
	}
	defer c.Close()
	r := request{method: http.MethodGet, path: "events"}
	_, err = c.streamEvents(t.Context(), r, func(sseEvent) error { return nil })
	if !errors.Is(err, bufio.ErrTooLong) {
		t.Errorf("error = %v, want bufio.ErrTooLong", err)
	}
}
