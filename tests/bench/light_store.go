// SPDX-License-Identifier: Apache-2.0

// An S3 server over HTTPS that leaves the CPU and the disk to its clients.
//
// It serves the files of one directory from memory, under any bucket name. It verifies no signatures, and
// no checksum but Content-MD5. It keeps only the name, size, ETag and mark of an upload. GET /counters reports
// the traffic, and GET /requests the number of requests.
package main

import (
	"crypto/md5"
	"crypto/tls"
	"encoding/base64"
	"encoding/xml"
	"flag"
	"fmt"
	"io"
	"io/fs"
	"log"
	"net/http"
	"net/url"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"
	"syscall"
	"time"
)

const (
	step       = 256 << 10 // bytes between two checks of a connection's rate
	markHeader = "x-amz-meta-zcache-id"
)

var (
	latency = flag.Duration("latency", 0, "delay of each request")
	rate    = flag.Float64("rate", 0, "bytes per second and connection; 0 is unlimited")
	started = time.Now().UTC()
)

type object struct {
	Key, ETag, LastModified string
	Size                    int64
	data                    []byte
	mark                    string
}

type store struct {
	sync.Mutex
	objects                      map[string]object
	keys                         []string // of the objects, sorted unless outdated
	outdated                     bool
	parts                        map[string]map[string]int64
	serial, downloaded, uploaded atomic.Int64
	requests                     atomic.Int64
}

func (s *store) newETag() string { return fmt.Sprintf(`"%032x-1"`, s.serial.Add(1)) }

func (s *store) find(key string) (object, bool) {
	s.Lock()
	defer s.Unlock()
	o, found := s.objects[key]
	return o, found
}

func (s *store) remove(key string) {
	delete(s.objects, key)
	s.outdated = true
}

func (s *store) put(o object) string {
	if _, found := s.objects[o.Key]; !found {
		s.keys, s.outdated = append(s.keys, o.Key), true
	}
	s.objects[o.Key] = o
	return o.ETag
}

func (s *store) add(key string, size int64, data []byte, mark string) string {
	return s.put(object{key, s.newETag(), started.Format(time.RFC3339), size, data, mark})
}

// Only listings need the order, so that a write costs the same with any number of objects.
func (s *store) sortKeys() {
	if s.outdated {
		s.keys = slices.DeleteFunc(s.keys, func(key string) bool { return s.objects[key].Key == "" })
		slices.Sort(s.keys)
		s.keys, s.outdated = slices.Compact(s.keys), false
	}
}

// Mapped pages stay in memory when a benchmark drops the page cache.
func (s *store) load(root string) error {
	return fs.WalkDir(os.DirFS(root), ".", func(key string, entry fs.DirEntry, err error) error {
		if err != nil || entry.IsDir() {
			return err
		}
		file, err := os.Open(filepath.Join(root, key))
		if err != nil {
			return err
		}
		defer file.Close()
		size, _ := file.Seek(0, io.SeekEnd)
		data, err := syscall.Mmap(int(file.Fd()), 0, int(size), syscall.PROT_READ, syscall.MAP_SHARED|syscall.MAP_POPULATE)
		s.add(key, size, data, "")
		return err
	})
}

func pace(began time.Time, bytes int64) {
	if *rate > 0 {
		time.Sleep(time.Duration(float64(bytes) / *rate * 1e9) - time.Since(began))
	}
}

func reply(w http.ResponseWriter, status int, root string, body any) {
	w.Header().Set("Content-Type", "application/xml")
	w.WriteHeader(status)
	xml.NewEncoder(w).EncodeElement(body, xml.StartElement{Name: xml.Name{Local: root}})
}

func fail(w http.ResponseWriter, status int, code string) {
	reply(w, status, "Error", struct{ Code, Message string }{code, code})
}

func (s *store) list(w http.ResponseWriter, query url.Values) {
	type directory struct{ Prefix string }
	var page struct {
		IsTruncated           bool
		NextContinuationToken string `xml:",omitempty"`
		KeyCount              int
		Contents              []object
		CommonPrefixes        []directory
	}
	limit, err := strconv.Atoi(query.Get("max-keys"))
	if err != nil || limit > 1000 {
		limit = 1000
	}
	prefix := query.Get("prefix")
	s.Lock()
	s.sortKeys()
	i, _ := slices.BinarySearch(s.keys, max(prefix, query.Get("continuation-token"), query.Get("start-after")+"\x00"))
	for ; i < len(s.keys) && strings.HasPrefix(s.keys[i], prefix); page.KeyCount++ {
		o := s.objects[s.keys[i]]
		if page.KeyCount == limit {
			page.IsTruncated, page.NextContinuationToken = true, o.Key
			break
		}
		if name, _, nested := strings.Cut(o.Key[len(prefix):], "/"); nested && query.Get("delimiter") == "/" {
			page.CommonPrefixes = append(page.CommonPrefixes, directory{prefix + name + "/"})
			i, _ = slices.BinarySearch(s.keys, prefix+name+"0") // "0" follows "/"
		} else {
			page.Contents = append(page.Contents, o)
			i++
		}
	}
	s.Unlock()
	reply(w, http.StatusOK, "ListBucketResult", page)
}

func (s *store) get(w http.ResponseWriter, r *http.Request, o object) {
	first, last, status := int64(0), o.Size-1, http.StatusOK
	if n, _ := fmt.Sscanf(r.Header.Get("Range"), "bytes=%d-%d", &first, &last); n > 0 {
		last, status = min(last, o.Size-1), http.StatusPartialContent
		w.Header().Set("Content-Range", fmt.Sprintf("bytes %d-%d/%d", first, last, o.Size))
	}
	w.Header().Set("ETag", o.ETag)
	if o.mark != "" {
		w.Header().Set(markHeader, o.mark)
	}
	w.Header().Set("Last-Modified", started.Format(http.TimeFormat))
	w.Header().Set("Content-Type", "application/octet-stream")
	w.Header().Set("Content-Length", strconv.FormatInt(last+1-first, 10))
	w.WriteHeader(status)
	for began, at := time.Now(), first; r.Method == "GET" && at <= last; at += step {
		pace(began, at-first)
		n, err := w.Write(o.data[at:min(at+step, last+1)])
		s.downloaded.Add(int64(n))
		if err != nil {
			return
		}
	}
}

func (s *store) modify(w http.ResponseWriter, r *http.Request, key string) {
	size, began := int64(0), time.Now()
	digest, expected, sink := md5.New(), r.Header.Get("Content-MD5"), io.Discard
	if expected != "" { // zcache trusts a store's preconditions only after a trial with a false digest
		sink = digest
	}
	for n := int64(step); n == step; size += n {
		pace(began, size)
		n, _ = io.CopyN(sink, r.Body, step)
	}
	s.uploaded.Add(size)
	query := r.URL.Query()
	parts := query.Get("uploadId")
	s.Lock()
	defer s.Unlock()
	switch {
	case expected != "" && expected != base64.StdEncoding.EncodeToString(digest.Sum(nil)):
		fail(w, http.StatusBadRequest, "BadDigest")
	case r.Method == "DELETE":
		if parts == "" {
			s.remove(key)
		}
		w.WriteHeader(http.StatusNoContent)
	case query.Has("uploads"):
		parts = strconv.FormatInt(s.serial.Add(1), 10)
		s.parts[parts] = map[string]int64{}
		reply(w, http.StatusOK, "InitiateMultipartUploadResult", struct{ Key, UploadId string }{key, parts})
	case query.Has("partNumber"):
		s.parts[parts][query.Get("partNumber")] = size
		w.Header().Set("ETag", s.newETag())
	case parts != "":
		total := int64(0)
		for _, size := range s.parts[parts] {
			total += size
		}
		reply(w, http.StatusOK, "CompleteMultipartUploadResult", struct{ Key, ETag string }{key, s.add(key, total, nil, "")})
	default:
		w.Header().Set("ETag", s.add(key, size, nil, r.Header.Get(markHeader)))
	}
}

func (s *store) copy(w http.ResponseWriter, r *http.Request, key string) {
	name, _ := url.PathUnescape(r.Header.Get("x-amz-copy-source"))
	_, source, _ := strings.Cut(strings.TrimPrefix(name, "/"), "/")
	expected := strings.Trim(r.Header.Get("x-amz-copy-source-if-match"), `"`)
	s.Lock()
	defer s.Unlock()
	switch o, found := s.objects[source]; {
	case r.URL.Query().Has("uploadId"):
		fail(w, http.StatusNotImplemented, "NotImplemented")
	case !found:
		fail(w, http.StatusNotFound, "NoSuchKey")
	case expected != "" && expected != strings.Trim(o.ETag, `"`):
		fail(w, http.StatusPreconditionFailed, "PreconditionFailed")
	default:
		o.Key = key
		reply(w, http.StatusOK, "CopyObjectResult", struct{ ETag, LastModified string }{s.put(o), o.LastModified})
	}
}

func (s *store) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	if r.URL.Path == "/counters" {
		fmt.Fprintln(w, s.downloaded.Load(), s.uploaded.Load())
		return
	}
	if r.URL.Path == "/requests" {
		fmt.Fprintln(w, s.requests.Load())
		return
	}
	s.requests.Add(1)
	time.Sleep(*latency)
	w.Header().Set("x-amz-request-id", strconv.FormatInt(s.serial.Add(1), 10))
	if checksum := r.Header.Get("x-amz-checksum-crc32c"); checksum != "" {
		w.Header().Set("x-amz-checksum-crc32c", checksum)
	}
	_, key, _ := strings.Cut(r.URL.Path[1:], "/")
	o, found := s.find(key)
	expected := strings.Trim(r.Header.Get("If-Match"), `"`)
	switch {
	case r.URL.Query().Has("list-type"):
		s.list(w, r.URL.Query())
	case key == "":
		fail(w, http.StatusNotImplemented, "NotImplemented")
	case expected != "" && expected != strings.Trim(o.ETag, `"`), found && r.Header.Get("If-None-Match") == "*":
		fail(w, http.StatusPreconditionFailed, "PreconditionFailed")
	case r.Header.Get("x-amz-copy-source") != "":
		s.copy(w, r, key)
	case r.Method != "GET" && r.Method != "HEAD":
		s.modify(w, r, key)
	case !found:
		fail(w, http.StatusNotFound, "NoSuchKey")
	case r.Method == "GET" && o.data == nil:
		fail(w, http.StatusForbidden, "InvalidObjectState")
	default:
		s.get(w, r, o)
	}
}

func main() {
	flag.Parse()
	if flag.NArg() != 4 {
		log.Fatal("usage: light_store [OPTION...] ADDRESS CERTIFICATE KEY DIRECTORY")
	}
	s := &store{objects: map[string]object{}, parts: map[string]map[string]int64{}}
	if err := s.load(flag.Arg(3)); err != nil {
		log.Fatal(err)
	}
	// Like Amazon S3, it offers no HTTP/2, over which a client would send all requests on one connection.
	server := http.Server{Addr: flag.Arg(0), Handler: s, TLSNextProto: map[string]func(*http.Server, *tls.Conn, http.Handler){}}
	log.Fatal(server.ListenAndServeTLS(flag.Arg(1), flag.Arg(2)))
}
