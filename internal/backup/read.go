package backup

import (
	"bufio"
	"crypto/sha256"
	"encoding/binary"
	"encoding/hex"
	"errors"
	"fmt"
	"hash"
	"io"
)

// Read reads and verifies a whole backup. It passes each snapshot part and output part, in file order, to the optional
// visit function. The caller must not act on the parts until Read has returned without an error.
//
// The error wraps ErrNotBackup, ErrNewerFormat or ErrDamaged, or comes from visit or src.
func Read(src io.Reader, visit func(PartKind, []byte) error) (Metadata, Totals, error) {
	r := &reader{src: bufio.NewReaderSize(src, 64<<10), checksum: sha256.New()}
	about, err := r.readMetadata()
	if err != nil {
		return Metadata{}, Totals{}, err
	}
	totals, err := r.readParts(visit)
	if err != nil {
		return about, Totals{}, err
	}
	return about, totals, nil
}

// readMetadata reads the header and the Metadata at the start of a backup.
func (r *reader) readMetadata() (about Metadata, err error) {
	if err := r.readHeader(); err != nil {
		return about, err
	}
	kind, body, err := r.readPart()
	if err == nil && kind != KindMetadata {
		err = fmt.Errorf("%w: it has no description", ErrDamaged)
	}
	if err == nil {
		err = wrapInErrDamaged(decMode.Unmarshal(body, &about))
	}
	return about, err
}

func wrapInErrDamaged(err error) error {
	if err != nil {
		return fmt.Errorf("%w: %w", ErrDamaged, err)
	}
	return nil
}

type reader struct {
	src      *bufio.Reader
	checksum hash.Hash
	buf      []byte
}

func (r *reader) readHeader() error {
	header := make([]byte, len(magic)+1)
	n, err := io.ReadFull(r.src, header)
	switch {
	case n < len(magic) || string(header[:len(magic)]) != magic:
		if err != nil && !isEOF(err) {
			return err
		}
		return ErrNotBackup
	case err != nil:
		return fmt.Errorf("%w: it is cut short", ErrDamaged)
	case header[len(magic)] == 0:
		return fmt.Errorf("%w: format version 0", ErrDamaged)
	case header[len(magic)] > formatVersion:
		return fmt.Errorf("%w: version %d (supported: %d)", ErrNewerFormat, header[len(magic)], formatVersion)
	}
	r.checksum.Write(header)
	return nil
}

func isEOF(err error) bool { return errors.Is(err, io.EOF) || errors.Is(err, io.ErrUnexpectedEOF) }

func eofToErrDamaged(err error) error {
	if isEOF(err) {
		return fmt.Errorf("%w: it is cut short", ErrDamaged)
	}
	return err
}

// ReadByte reads one byte and adds it to the checksum. It implements io.ByteReader for binary.ReadUvarint.
func (r *reader) ReadByte() (byte, error) {
	b, err := r.src.ReadByte()
	if err == nil {
		r.checksum.Write([]byte{b})
	}
	return b, err
}

// readPart returns the kind and body of the next part. The body is valid until the next call.
func (r *reader) readPart() (PartKind, []byte, error) {
	n, err := binary.ReadUvarint(r)
	switch {
	case err != nil && !isEOF(err):
		return 0, nil, wrapInErrDamaged(err)
	case err != nil:
		return 0, nil, eofToErrDamaged(err)
	case n == 0 || n > MaxPartSize:
		return 0, nil, fmt.Errorf("%w: a part of %d bytes", ErrDamaged, n)
	}
	if uint64(cap(r.buf)) < n {
		r.buf = make([]byte, n)
	}
	b := r.buf[:n]
	if _, err := io.ReadFull(r.src, b); err != nil {
		return 0, nil, eofToErrDamaged(err)
	}
	r.checksum.Write(b)
	return PartKind(b[0]), b[1:], nil
}

// readParts reads all remaining parts, and verifies the totals and the checksum.
func (r *reader) readParts(visit func(PartKind, []byte) error) (Totals, error) {
	var counted, declared Totals
	for {
		kind, body, err := r.readPart()
		if err != nil {
			return declared, err
		}
		switch kind {
		case KindEnd:
			if err := wrapInErrDamaged(decMode.Unmarshal(body, &declared)); err != nil {
				return declared, err
			}
			return r.verifyTrailer(counted, declared)
		case KindSnapshot:
			counted.Record += uint64(len(body))
		case KindOutput:
			frames, err := DecodeFrames(body)
			if err != nil {
				return declared, err
			}
			counted.Frames += uint64(len(frames))
			for i := range frames {
				counted.Output += uint64(len(frames[i].Data))
			}
		default:
			return declared, fmt.Errorf("%w: a part of kind %d", ErrDamaged, kind)
		}
		counted.Parts++
		if visit == nil {
			continue
		}
		if err := visit(kind, body); err != nil {
			return declared, err
		}
	}
}

// verifyTrailer checks the end of a backup. The checksum after the last part must be correct, the counted totals must
// match the declared totals, and no bytes may follow.
func (r *reader) verifyTrailer(counted, declared Totals) (Totals, error) {
	want := r.checksum.Sum(nil)
	got := make([]byte, checksumSize)
	if _, err := io.ReadFull(r.src, got); err != nil {
		return declared, eofToErrDamaged(err)
	}
	if string(got) != string(want) || counted != declared {
		return declared, fmt.Errorf("%w: the checksum is wrong", ErrDamaged)
	}
	if _, err := r.src.ReadByte(); !errors.Is(err, io.EOF) {
		return declared, fmt.Errorf("%w: it has trailing data", ErrDamaged)
	}
	declared.SHA256 = hex.EncodeToString(want)
	return declared, nil
}
