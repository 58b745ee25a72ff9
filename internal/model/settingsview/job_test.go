package settingsview

import (
	"testing"

	"github.com/syscollective/saltpeter/internal/model"
)

func TestMaskJobKeepsOrderNamesAndDefaults(t *testing.T) {
	for written, want := range map[string]string{
		`{"z":1,"env":{"B":"x","SIZE":5,"A":{"k":["x"]}},"a":2}`: `{"z":1,"env":{"B":"***","SIZE":5,"A":"***"},"a":2}`,
		`{"env": { "A" : "x\"}" } }`:                             `{"env": { "A" : "***" } }`,
		`{"Env":["A=x"],"vars":{"A":1}}`:                         `{"Env":"***","vars":{"A":"***"}}`,
		`{"environment":"production","env":null}`:                `{"environment":"production","env":null}`,
		`{"command":"env: A=x","env":{}}`:                        `{"command":"env: A=x","env":{}}`,
		`{"a":1,"env":{"A":"x`:                                   ``,
		`{"a":1,,"env":{"A":"x"}}`:                               ``,
	} {
		job := &model.Job{AsWritten: []byte(written), Parameters: map[string]string{"SIZE": ""}}
		if got := MaskJob(job, nil).AsWritten; string(got) != want || string(job.AsWritten) != written {
			t.Errorf("%s becomes %s, want %s", written, got, want)
		}
	}
}
