package server

import (
	"time"
)

// ForceCertCheck makes the server check the certificate files the next time it needs the certificate.
func (s *Server) ForceCertCheck() {
	s.certs.mu.Lock()
	defer s.certs.mu.Unlock()
	s.certs.lastCheck = time.Time{}
}
