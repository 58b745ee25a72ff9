package server

import (
	"errors"
	"fmt"
	"testing"

	"github.com/syscollective/saltpeter/internal/model"
)

func TestErrorListsFewOfManyUnknownKeys(t *testing.T) {
	body := []byte(`{"first":0`)
	for i := range 10 * maxBodyProblems {
		body = fmt.Appendf(body, `,"key%d":0`, i)
	}

	err := decodeJSONObject(append(body, '}'), &struct{}{})

	if invalid, ok := errors.AsType[*model.Error](err); !ok || len(invalid.Problems) != maxBodyProblems {
		t.Errorf("error = %.200v, want one with %d problems", err, maxBodyProblems)
	}
}
