package client

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net/http"
	"net/url"
	"strconv"
	"time"

	"github.com/syscollective/saltpeter"
	"github.com/syscollective/saltpeter/api"
)

// How long a stream that breaks off is tried again without a byte before the call fails: a node that restarts, or a
// cluster without a leader, comes back.
const (
	patienceFollow = 2 * time.Minute
	patienceOnce   = 10 * time.Second
)

// quiet is how long a stream may bring nothing before it is asked for again: the node may have stopped.
const quiet = 30 * time.Second

// errQuiet says that a stream was given up because it brought nothing.
var errQuiet = errors.New("the stream was idle for too long")

// errSink is under the errors of the writer that a stream goes to.
var errSink = errors.New("write output")

// Output writes the exact output of a machine, from offset, to w: what is stored by now, or, with follow, until the
// machine has its outcome. A stream that breaks off goes on from where it was, on another node if there is one.
func (c *Client) Output(ctx context.Context, run, machine string, offset int64, follow bool, w io.Writer) error {
	limit := patienceOnce
	if follow {
		limit = patienceFollow
	}
	err := c.keepOn(ctx, limit, nil, func() (moved, done bool, err error) {
		n, done, err := c.outputOnce(ctx, run, machine, offset, follow, w)
		offset += n
		return n > 0, done, err
	})
	if errors.Is(err, errBroken) {
		return saltpeter.Errorf(saltpeter.CodeUnavailable, "the output of %s broke off at byte %d: %w", machine, offset, err)
	}
	return err
}

func outputPath(run, machine string) string {
	return "runs/" + seg(run) + "/machines/" + seg(machine) + "/output"
}

// Pieces hands the output of a machine to each as the API has it in JSON (api.OutputPiece): what is stored by now, or, with
// follow, until the machine has its outcome. The first piece comes even if there is no output.
func (c *Client) Pieces(ctx context.Context, run, machine string, follow bool, each func(json.RawMessage) error) error {
	return c.PiecesFrom(ctx, run, machine, 0, follow, each)
}

// PiecesFrom is Pieces from an offset on.
func (c *Client) PiecesFrom(ctx context.Context, run, machine string, offset int64, follow bool, each func(json.RawMessage) error) error {
	from := strconv.FormatInt(offset, 10)
	if follow {
		return c.followPieces(ctx, outputPath(run, machine), from, each)
	}
	query := url.Values{"offset": {from}}
	for {
		piece, err := call[api.OutputPiece](ctx, c, request{method: http.MethodGet, path: outputPath(run, machine), query: query})
		if err != nil {
			return err
		}
		if err := each(piece.Raw); err != nil || piece.Value.Next >= piece.Value.Size {
			return err
		}
		query.Set("offset", strconv.FormatInt(piece.Value.Next, 10))
	}
}

func (c *Client) followPieces(ctx context.Context, path, next string, each func(json.RawMessage) error) error {
	return c.keepOn(ctx, patienceFollow, nil, func() (moved, done bool, err error) {
		from, ended := next, false
		enough, err := c.stream(ctx, path, url.Values{"format": {"sse"}, "offset": {from}}, true, func(e sent) error {
			next, ended = e.id, e.kind == "end"
			return each(e.data)
		})
		switch {
		case enough:
			return true, true, err
		case ended:
			return true, true, nil
		case err == nil:
			err = errBroken
		}
		return next != from, false, err
	})
}

// keepOn reads a stream until it is done, again whenever it breaks off, until nothing has come for as long as limit. Once says whether
// anything came. Trouble, if set, is told why no node answers.
func (c *Client) keepOn(ctx context.Context, limit time.Duration, trouble func(error), once func() (moved, done bool, err error)) error {
	alive, breaks := time.Now(), 0
	for {
		moved, done, err := once()
		if moved || errors.Is(err, errQuiet) {
			alive, breaks = time.Now(), 0
		}
		switch {
		case done || err != nil && !broken(err):
			return err
		case ctx.Err() != nil:
			return c.explain(ctx, err)
		case time.Since(alive) > limit && errors.Is(err, errBroken):
			return saltpeter.Errorf(saltpeter.CodeUnavailable, "%w", err)
		case time.Since(alive) > limit:
			return err
		case trouble != nil && !errors.Is(err, errBroken): // a break alone is healed by the next try
			trouble(err)
		}
		if !around(ctx, min(firstPause<<breaks, 5*time.Second)) {
			return c.explain(ctx, ctx.Err())
		}
		breaks = min(breaks+1, 10)
	}
}

// errBroken says that a stream ended before its end.
var errBroken = errors.New("the connection broke off")

func broken(err error) bool {
	return errors.Is(err, errBroken) || saltpeter.CodeOf(err) == saltpeter.CodeUnavailable || saltpeter.CodeOf(err) == saltpeter.CodeNoLeader
}

func (c *Client) outputOnce(ctx context.Context, run, machine string, offset int64, follow bool, w io.Writer) (n int64, done bool, err error) {
	query := url.Values{"format": {"raw"}}
	if offset > 0 {
		query.Set("offset", strconv.FormatInt(offset, 10))
	}
	if follow {
		query.Set("follow", "true")
	}
	resp, err := c.send(ctx, request{method: http.MethodGet, path: outputPath(run, machine), query: query, strong: follow})
	if err != nil {
		return 0, false, err
	}
	defer resp.Body.Close() //nolint:errcheck // only read from
	body := listen(resp)
	n, err = io.Copy(sink{w}, body)
	switch {
	case err != nil:
		return n, false, err
	case follow && resp.Trailer.Get("X-Saltpeter-Output-Final") != "true":
		return n, false, errBroken
	}
	return n, true, nil
}

// lively is the body of a stream, which is given up when it brings nothing for a while. That it breaks off is errBroken.
type lively struct {
	body  io.Reader
	alarm *time.Timer // runs during a read only: what is read may take longer to write
}

func listen(resp *http.Response) *lively {
	l := &lively{resp.Body, time.AfterFunc(quiet, func() { resp.Body.(*answerBody).cancel(errQuiet) })}
	l.alarm.Stop()
	return l
}

func (l *lively) Read(p []byte) (int, error) {
	l.alarm.Reset(quiet)
	n, err := l.body.Read(p)
	rang := !l.alarm.Stop()
	switch {
	case err == nil || err == io.EOF:
		return n, err
	case rang:
		err = errQuiet
	}
	return n, fmt.Errorf("%w: %w", errBroken, err)
}

// sink marks the errors of a writer, so that they are told from those of the connection.
type sink struct{ w io.Writer }

func (s sink) Write(p []byte) (int, error) {
	n, err := s.w.Write(p)
	if err != nil {
		return n, fmt.Errorf("%w: %w", errSink, err)
	}
	return n, nil
}

// TailOffset gives where the last lines of a machine's output begin, so many.
func (c *Client) TailOffset(ctx context.Context, run, machine string, lines int) (int64, error) {
	piece, err := call[api.OutputPiece](ctx, c, request{
		method: http.MethodGet, path: "runs/" + seg(run) + "/machines/" + seg(machine) + "/output", query: url.Values{"tail": {strconv.Itoa(lines)}, "limit": {"1"}},
	})
	return piece.Value.Offset, err
}

// RunGroups gives a run with its machines in groups of the same outcome and output.
func (c *Client) RunGroups(ctx context.Context, id string) (Answer[api.RunDetail], error) {
	return get[api.RunDetail](ctx, c, "runs/"+seg(id)+"/groups")
}
