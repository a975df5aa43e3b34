package index

import (
	"bytes"
	"cmp"
	"context"
	"errors"
	"io"
	"io/fs"
	"math"
	"os"
	"slices"

	"github.com/lockstep-kms/lockstep/audit/seekgzip"
)

// noTime is earlier than every real time.
const noTime = math.MinInt64

// Query selects records. An empty field is ignored, and a record must match all other fields.
type Query struct {
	From, To int64 // inclusive range of eventTime in Unix milliseconds; a To of 0 means no end
	// ARN of the caller or of its session's role; without the prefix "arn:", a principal id or access key id.
	// The principal id and the name of a session's origin also match, and so does a claimed identity.
	Principal  string
	Key        string // ARN of a resource
	Event      string // eventName
	Source     string // sourceIPAddress
	Error      string // errorCode
	RequestID  string
	EventID    string
	Account    string // recipientAccountId, or the account of a resource
	ReadOnly   *bool
	Attributes *Attributes
	Subtree    *Subtree
	Succeeded  bool // only records without an errorCode
	Cover      bool // asks for Page.Coverage
	Failed     bool // only records with an errorCode

	// Visible is the account on whose behalf the search runs. The search finds only records that name this account, as
	// recipientAccountId or as the account of a resource. The field All lifts this restriction and shows every record
	// in full, including records that name no account. Either Visible or All must be set, or nothing is found.
	//
	// Unless All is set, some data is hidden. In the record of a failed call, the resources of other accounts are
	// hidden, so that the caller cannot learn that they exist. Hidden resources do not match Key or Account. Another
	// account's call on one of Visible's resources is redacted (see foreignLine).
	Visible string
	All     bool

	After *Position // where to resume; nil starts at the newest record
	Limit int       // maximum number of records
	Bytes int       // maximum total size of the lines; the first line is always returned
}

// Position is a point in a trail, which is ordered newest first. An invalid Position is harmless: a search only
// compares it with the positions of rows, and never reads the file there.
type Position struct {
	Time   int64  // in Unix milliseconds; see the notes on order in the package documentation
	File   uint64 // id of the file; 0 means that the position is only a time
	Offset int64  // offset of the record's line in the file
	With   bool   // include the records at exactly Time when resuming; used only if File is 0
}

// Hit is one record that matches a query.
type Hit struct {
	Line []byte // the record's line, without its newline
	Time int64  // eventTime, in Unix milliseconds
	At   Position
}

// Page holds the results of a search, newest first.
type Page struct {
	Hits []Hit
	// More is where to resume a search that stopped because of its limits or its context. Everything newer has been
	// searched. More is nil if the search is complete.
	More *Position
	// Partial means that part of the trail could not be read, so matching records may be missing.
	Partial  bool
	Coverage *Coverage // nil if it was not asked for, or is unknown
}

// Search brings the index up to date and returns the records that match q. If ctx ends after the update, the page holds
// the records found so far. Unreadable records are skipped. The error is ErrBehind, or an error from reading the
// directory or the index files.
func (x *Index) Search(ctx context.Context, q Query) (Page, error) {
	if q.Limit = max(q.Limit, 1); !q.All && q.Visible == "" {
		return Page{}, nil
	}
	var running func([]byte) bool
	if x.running != nil {
		running = x.running()
	}
	for attempt := 0; ; attempt++ {
		files, whole, err := x.snapshot(ctx)
		if err != nil {
			return Page{}, err
		}
		whole = whole && (x.behind == nil || !x.behind())
		s := &search{ctx: ctx, q: q, predicates: q.compile(), page: Page{Partial: !whole}, running: running}
		if q.Cover {
			ctx, cancel := context.WithTimeout(ctx, coverTimeout)
			s.page.Coverage = (&search{ctx: ctx, q: q}).cover(files)
			cancel()
		}
		err = s.searchFiles(files)
		if err == nil {
			return s.page, nil
		}
		if attempt == 3 {
			return Page{}, err
		}
		switch {
		case errors.Is(err, errDamaged):
			if err := x.resetDamaged(ctx, s.log); err != nil {
				return Page{}, err
			}
		case isTransient(err): // The file was rotated or removed in the meantime.
		default:
			return Page{}, err
		}
	}
}

// search is the state of one running search.
type search struct {
	ctx        context.Context
	q          Query
	predicates []predicate
	page       Page
	pageBytes  int
	files      []*logFile
	running    func(eventID []byte) bool // see Options.Running
	ahead      *search                   // reads later chunks; nil until needed

	log               *logFile       // the file being searched
	olderFilesMaxTime int64          // latest time in the files that are older than the file being searched
	file              *seekgzip.File // the open trail file; nil until a line is read
	index             *os.File       // the open index file; nil until it is needed
	columnReader      columnReader
	folders           folderSlot
	candidates        bitmap
	anyColumnMatches  bitmap
	times             []int64 // Position.Time of each row of the current chunk; empty until needed
	line              []byte
	rec               eventReader
}

// searchFiles searches the files from newest to oldest. The slice is ordered oldest first.
func (s *search) searchFiles(files []*logFile) error {
	s.files = files
	floors := make([]int64, len(files))
	floor := int64(noTime)
	reached := s.q.After == nil || s.q.After.File == 0
	for i, f := range files {
		floors[i] = floor
		floor = max(floor, f.maxTime())
		reached = reached || f.id() == s.q.After.File
	}
	if !reached { // The file of the resume position is gone, so resume by time alone.
		s.q.After = &Position{Time: s.q.After.Time}
	}
	for i := len(files) - 1; i >= 0; i-- {
		f := files[i]
		if a := s.q.After; a != nil && a.File != 0 {
			if f.id() != a.File && s.log == nil {
				continue // The file is newer than the position.
			}
		}
		s.log, s.olderFilesMaxTime = f, floors[i]
		err := s.searchChunks()
		s.close()
		if err != nil || s.page.More != nil {
			return err
		}
	}
	return nil
}

func (s *search) close() {
	if s.file != nil {
		s.file.Close()
	}
	if s.index != nil {
		s.index.Close()
	}
	s.file, s.index = nil, nil
}

// searchChunks searches the current file, starting at its end.
func (s *search) searchChunks() error {
	f := s.log
	if f.tailChunk != nil {
		if err := s.searchChunk(f.tailChunk); err != nil || s.page.More != nil {
			return err
		}
	}
	for i := len(f.chunks) - 1; i >= 0; i-- {
		c := f.chunks[i]
		if c.lastPositionTime() < s.q.From {
			return nil // All earlier chunks are too old as well.
		}
		if err := s.searchChunk(c); err != nil || s.page.More != nil {
			return err
		}
	}
	return nil
}

// searchChunk searches one chunk, starting at its end.
func (s *search) searchChunk(c *chunk) error {
	if s.alreadySearched(c) {
		return nil
	}
	if s.ctx.Err() != nil { // Everything newer than this chunk has been searched.
		s.page.More = &Position{Time: max(s.olderFilesMaxTime, c.lastPositionTime()), File: s.log.id(), Offset: c.end}
		return nil
	}
	if c.maxTime < s.q.From || s.q.To != 0 && c.minTime > s.q.To {
		return nil
	}
	if err := s.openChunk(c); err != nil {
		return err
	}
	rows, err := s.remainingRows(c)
	if err != nil {
		return err
	}
	s.candidates.fill(rows)
	if c.minTime < s.q.From || s.q.To != 0 && c.maxTime > s.q.To {
		if err := s.filterByTime(c); err != nil {
			return err
		}
	}
	if err := s.filterBySubtree(c, &s.candidates); err != nil {
		return err
	}
	left := s.candidates.count()
	for i := range s.predicates {
		if left == 0 {
			break
		}
		p := &s.predicates[i]
		if err := s.applyPredicate(c, p, left); err != nil {
			return err
		}
		p.tested += left
		left = s.candidates.count()
		p.matched += left
	}
	// Reorder the predicates so that the next chunk starts with the cheapest. The other columns then often need not be
	// read at all.
	slices.SortStableFunc(s.predicates, func(a, b predicate) int { return cmp.Compare(a.cost(), b.cost()) })
	if left == 0 {
		return nil
	}
	if err := s.filterByFolder(c); err != nil {
		return err
	}
	return s.readHits(c)
}

// applyPredicate keeps the candidate rows that satisfy p. The parameter left is the current number of candidates.
func (s *search) applyPredicate(c *chunk, p *predicate, left int) error {
	s.anyColumnMatches = bitmap{}
	for i := range numColumns {
		if p.columns&(1<<i) == 0 || c.zeroColumns&(1<<i) != 0 && p.want != 0 {
			continue
		}
		column, err := s.columnReader.column(i)
		if err != nil {
			return err
		}
		if left < maxRows/8 {
			s.anyColumnMatches.matchSparse(column, &s.candidates, p.want, p.mask)
		} else {
			s.anyColumnMatches.match(column, &s.candidates, p.want, p.mask)
		}
	}
	if p.negated {
		s.anyColumnMatches.invert()
	}
	s.candidates.and(&s.anyColumnMatches)
	return nil
}

// alreadySearched reports whether the whole chunk is newer than the position at which the search resumes.
func (s *search) alreadySearched(c *chunk) bool {
	a := s.q.After
	switch {
	case a == nil:
		return false
	case a.File == s.log.id():
		return c.start >= a.Offset
	case a.File != 0:
		return false
	default:
		return !s.isAfterCursor(c.maxTimeBefore)
	}
}

// isAfterCursor reports whether a row with the given time has yet to be searched. The search runs from newest to
// oldest, so this means that the row is older than s.q.After. Call it only if s.q.After.File is 0.
func (s *search) isAfterCursor(at int64) bool {
	at = max(at, s.olderFilesMaxTime)
	return at < s.q.After.Time || s.q.After.With && at == s.q.After.Time
}

// remainingRows returns the number of rows in the chunk that are older than the position at which the search resumes.
func (s *search) remainingRows(c *chunk) (int, error) {
	a := s.q.After
	switch {
	case a == nil:
		return c.rows, nil
	case a.File == s.log.id():
		if c.end <= a.Offset {
			return c.rows, nil
		}
		offsets, err := s.columnReader.column(colOffset)
		if err != nil {
			return 0, err
		}
		for i := range c.rows {
			if c.start+int64(columnValue(offsets, i)) >= a.Offset {
				return i, nil
			}
		}
		return c.rows, nil
	case a.File != 0 || s.isAfterCursor(c.lastPositionTime()):
		return c.rows, nil
	}
	times, err := s.columnReader.column(colTime)
	if err != nil {
		return 0, err
	}
	high := c.maxTimeBefore
	for i := range c.rows {
		high = max(high, c.baseTime+int64(int32(columnValue(times, i))))
		if !s.isAfterCursor(high) {
			return i, nil
		}
	}
	return c.rows, nil
}

// filterByTime keeps the candidate rows whose times are in the query's range.
func (s *search) filterByTime(c *chunk) error {
	times, err := s.columnReader.column(colTime)
	if err != nil {
		return err
	}
	for i := range c.rows {
		if at := c.baseTime + int64(int32(columnValue(times, i))); at < s.q.From || s.q.To != 0 && at > s.q.To {
			s.candidates.drop(i)
		}
	}
	return nil
}

// readHits reads the lines of the candidate rows, newest first, and adds the matches to the page.
func (s *search) readHits(c *chunk) error {
	s.times = s.times[:0]
	first := s.candidates.last(c.rows)
	for i := first; i >= 0; i = s.candidates.last(i) {
		at, err := s.position(c, i)
		if err != nil {
			return err
		}
		if i < first && s.ctx.Err() != nil { // Everything newer than this row has been searched.
			s.page.More = &Position{Time: at.Time, File: at.File, Offset: at.Offset + 1}
			return nil
		}
		if superseded, err := s.superseded(c, i); err != nil {
			return err
		} else if superseded {
			continue
		}
		line, err := s.readLine(c, i, at.Offset)
		if errors.Is(err, errUnreadable) {
			s.page.Partial = true
			continue
		}
		if err != nil {
			return err
		}
		if line = s.readEvent(line); line == nil || !s.q.matches(&s.rec.Record) {
			continue
		}
		shown := s.q.redact(line, &s.rec.Record)
		if shown == nil || !s.q.Attributes.match(shown) {
			continue
		}
		if n := len(s.page.Hits); n == s.q.Limit || n > 0 && s.pageBytes+len(shown) > s.q.Bytes {
			last := s.page.Hits[n-1].At
			s.page.More = &last
			return nil
		}
		s.pageBytes += len(shown)
		s.page.Hits = append(s.page.Hits, Hit{shown, s.rec.At, at})
	}
	return nil
}

// position returns the Position of a row.
func (s *search) position(c *chunk, row int) (Position, error) {
	offsets, err := s.columnReader.column(colOffset)
	if err != nil {
		return Position{}, err
	}
	if len(s.times) == 0 {
		times, err := s.columnReader.column(colTime)
		if err != nil {
			return Position{}, err
		}
		at := max(s.olderFilesMaxTime, c.maxTimeBefore)
		for i := range row + 1 {
			at = max(at, c.baseTime+int64(int32(columnValue(times, i))))
			s.times = append(s.times, at)
		}
	}
	return Position{Time: s.times[row], File: s.log.id(), Offset: c.start + int64(columnValue(offsets, row))}, nil
}

// openChunk prepares the search's columnReader to read chunk c. It opens the index file if necessary.
func (s *search) openChunk(c *chunk) error {
	if c == s.log.tailChunk {
		s.columnReader.open(nil, s.log.tail, c)
		return nil
	}
	if s.index == nil {
		var err error
		if s.index, err = os.Open(s.log.indexPath); err != nil {
			if errors.Is(err, fs.ErrNotExist) { // The index file was deleted.
				return errDamaged
			}
			return err
		}
	}
	s.columnReader.open(s.index, nil, c)
	return nil
}

// errUnreadable means that the file is still in place, but the line cannot be read.
var errUnreadable = errors.New("the audit file cannot be read")

// readLine returns the line of a row, which starts at offset.
func (s *search) readLine(c *chunk, row int, offset int64) ([]byte, error) {
	offsets, err := s.columnReader.column(colOffset)
	if err != nil {
		return nil, err
	}
	end := c.end
	if row+1 < c.rows {
		end = c.start + int64(columnValue(offsets, row+1))
	}
	if offset >= end || end > s.log.end {
		return nil, errDamaged
	}
	if s.file == nil {
		copied := s.log.sourceInode != s.log.inode
		if s.file, err = seekgzip.Open(s.log.path); errors.Is(err, fs.ErrNotExist) {
			if copied { // The copy in the index directory was deleted.
				return nil, errDamaged
			}
			return nil, err
		} else if err != nil {
			return nil, errUnreadable
		}
		if info, err := s.file.Stat(); err != nil || inodeOf(info) != s.log.inode {
			if copied {
				return nil, errDamaged
			}
			return nil, errMoved
		}
	}
	n := int(min(end-offset, maxLine+1)) // The range may include following lines that are not records.
	s.line = slices.Grow(s.line[:0], n)[:n]
	switch _, err := s.file.ReadAt(s.line, offset); {
	case errors.Is(err, io.EOF):
		return nil, errMoved // The file has become shorter.
	case err != nil:
		return nil, errUnreadable
	}
	if n := bytes.IndexByte(s.line, '\n'); n >= 0 {
		return s.line[:n], nil
	}
	return nil, nil
}
