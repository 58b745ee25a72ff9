package client

import (
	"context"
	"crypto/tls"
	"crypto/x509"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"mime"
	"net"
	"net/http"
	"net/url"
	"strings"

	"github.com/syscollective/saltpeter/api"
	"github.com/syscollective/saltpeter/internal/model"
)

const (
	// maxProblemBytes limits the size of the JSON in an error response.
	maxProblemBytes = 1 << 20
	// maxDrainBytes limits how much of an unneeded response body is read in order to reuse the connection.
	maxDrainBytes = 64 << 10
)

// wrongAddressHint is the hint for a response that doesn't seem to come from a node.
const wrongAddressHint = "is this the address of the HTTP API?"

// errBadGateway means that a proxy forwarded the request, but got no response from the node.
var errBadGateway = errors.New("the proxy got no response from the node")

// errResponseTimeout means that a node accepted the connection, but did not respond in time.
var errResponseTimeout = errors.New("no answer in time")

// unreachableError is the error for a node that did not respond.
type unreachableError struct {
	addr string
	err  error
}

func (e *unreachableError) Error() string {
	err := e.err
	if u, ok := errors.AsType[*url.Error](err); ok {
		err = u.Err // omit the URL, which does not help users
	}
	if errors.Is(err, context.DeadlineExceeded) {
		err = errResponseTimeout
	}
	if certErr, ok := errors.AsType[*tls.CertificateVerificationError](err); ok {
		return fmt.Sprintf("%s has a certificate that is not trusted: %v", e.addr, certErr.Err)
	}
	return fmt.Sprintf("%s does not answer: %v", e.addr, err)
}

func (e *unreachableError) Unwrap() error { return e.err }

// wasNeverSent reports whether err proves that the request did not reach a node.
func wasNeverSent(err error) bool {
	if _, ok := errors.AsType[*tls.CertificateVerificationError](err); ok {
		return true
	}
	op, ok := errors.AsType[*net.OpError](err)
	return ok && op.Op == "dial"
}

// isPermanentNodeError reports whether a node responded with err, and would do so again. It is false for connection
// errors and temporary failures.
func isPermanentNodeError(err error) bool {
	_, isUnreachable := errors.AsType[*unreachableError](err)
	return !isUnreachable && !api.Retryable(model.CodeOf(err))
}

// outcomeUnknownError converts the error of a write request into a timeout error. Its hint warns the user that the
// request may have taken effect.
func outcomeUnknownError(err error) error {
	if e, ok := errors.AsType[*model.Error](err); ok && e.Code == model.CodeTimeout && e.Hint != "" {
		return e
	}
	return model.Errorf(model.CodeTimeout, "%w", err).WithHint(api.CheckBeforeRetryHint)
}

// explainError converts the last error of a request into an error for users, with a hint where possible.
func (c *Client) explainError(ctx context.Context, err error) error {
	if cause := ctx.Err(); cause != nil {
		if errors.Is(cause, context.DeadlineExceeded) {
			return model.Errorf(model.CodeTimeout, "gave up waiting").
				WithHint("the last failure: %s", errorTextOrNone(err))
		}
		return cause
	}
	if errors.Is(err, fs.ErrPermission) {
		return model.Errorf(model.CodeForbidden, "no permission to open the socket: %w", err).
			WithHint("run as root or as a member of the group saltpeter")
	}
	if certErr, ok := errors.AsType[*tls.CertificateVerificationError](err); ok {
		return model.Errorf(model.CodeUnavailable, "%w", err).WithHint("%s", certificateHint(certErr))
	}
	if _, ok := errors.AsType[*unreachableError](err); ok {
		names := make([]string, len(c.nodes))
		for i, n := range c.nodes {
			names[i] = n.addr.String()
		}
		tried := strings.Join(names, ", ")
		return model.Errorf(model.CodeUnavailable, "%w", err).
			WithHint("is saltpeter running there? tried: %s; other addresses: SPCTL_ADDR or --addr", tried)
	}
	return err
}

// certificateHint returns advice on how to fix a certificate that failed verification.
func certificateHint(certErr *tls.CertificateVerificationError) string {
	if _, wrongHost := errors.AsType[x509.HostnameError](certErr.Err); wrongHost {
		return "use an address that the certificate covers"
	}
	invalid, _ := errors.AsType[x509.CertificateInvalidError](certErr.Err) // zero for any other kind of error
	if invalid.Cert != nil && invalid.Reason == x509.Expired {
		return "on the node, " + api.CertificateHint + " (or is this host's clock wrong?)"
	}
	return "pass the CA certificate with --ca-file or SPCTL_CA_FILE; for the cluster's own,\n" + trustHint
}

func errorTextOrNone(err error) string {
	if err == nil {
		return "none"
	}
	return err.Error()
}

// decodeError converts an error response into an error, and closes its body.
func decodeError(addr Addr, resp *http.Response) error {
	defer drainAndClose(resp.Body)

	// A node describes its errors as JSON problem details.
	mediaType, _, _ := mime.ParseMediaType(resp.Header.Get("Content-Type"))
	if mediaType == "application/problem+json" {
		var problem api.ErrorBody
		err := json.NewDecoder(io.LimitReader(resp.Body, maxProblemBytes)).Decode(&problem)
		if err == nil && problem.Code != "" {
			return problem.Err()
		}
	}

	return errorFromOtherServer(addr, resp)
}

// errorFromOtherServer describes an error response that no node has written. If the status is typical of a proxy, the
// address is probably right, and the hint is about the proxy.
func errorFromOtherServer(addr Addr, resp *http.Response) error {
	const noNodeHint = "check the nodes, and that the proxy uses TLS if they do; see: spctl help production"
	e := model.Errorf(model.CodeInternal, "a proxy at %s answers %.100s", addr, resp.Status)
	switch resp.StatusCode {
	case http.StatusRequestEntityTooLarge:
		return e.WithHint("raise the proxy's limit on the size of requests; in nginx, that is client_max_body_size")
	case http.StatusRequestTimeout, http.StatusRequestURITooLong, http.StatusTooManyRequests:
		return e.WithHint("raise the proxy's limit, or use the address of a node")
	case http.StatusServiceUnavailable:
		e.Code = model.CodeUnavailable
		return e.WithHint(noNodeHint)
	case http.StatusBadGateway, http.StatusGatewayTimeout:
		e.Code = model.CodeUnavailable
		e.Err = errBadGateway
		return e.WithHint(noNodeHint)
	}
	const format = "%s answers %.100s and does not look like a saltpeter node"
	return model.Errorf(model.CodeInternal, format, addr, resp.Status).WithHint(wrongAddressHint)
}

// drainAndClose reads the rest of a small response body and closes it, so that the connection can be reused.
func drainAndClose(body io.ReadCloser) {
	io.Copy(io.Discard, io.LimitReader(body, maxDrainBytes)) //nolint:errcheck // the body is not needed
	body.Close()                                             //nolint:errcheck // the body is not needed
}
