//go:build !baseprogram

package fsm

// maxSupportedCode is the highest command code that this build accepts.
const maxSupportedCode = NewestCode
