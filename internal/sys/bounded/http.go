package bounded

import (
	"io"
	"net/http"
)

// MaxHeaderBytes limits the size of HTTP response headers. Use it for http.Transport.MaxResponseHeaderBytes, where Go's
// default is 10 MiB.
const MaxHeaderBytes = 64 << 10

// Transport wraps next so that reading a response body fails with ErrTooLarge after limit bytes. The limit applies to
// the decompressed body. Use it with libraries that read whole responses into memory.
func Transport(next http.RoundTripper, limit int64) http.RoundTripper {
	return &limitedTransport{next: next, limit: limit}
}

type limitedTransport struct {
	next  http.RoundTripper
	limit int64
}

func (t *limitedTransport) RoundTrip(req *http.Request) (*http.Response, error) {
	resp, err := t.next.RoundTrip(req)
	if err != nil {
		return nil, err
	}
	resp.Body = limitedBody{Reader: &limitedReader{source: resp.Body, limit: t.limit}, Closer: resp.Body}
	return resp, nil
}

type limitedBody struct {
	io.Reader
	io.Closer
}
