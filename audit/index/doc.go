// Package index searches the JSON-lines files of one audit file sink. It watches the active file and its rotated files
// for new lines. It takes no part in writing them, and no audited request waits for it.
//
// A search sees every record whose line was complete when the search began. Each result is read from the file and
// compared with the query again, so neither a hash collision nor a damaged index can return a wrong record. A missing
// or damaged index is rebuilt. Memory use grows by 200 bytes per 4096 records. Lines that are not audit records are
// skipped and counted. The index does not detect modified lines; the hash chain does.
//
// The most important invariant is that a file only grows. Rows hold offsets into the file, so a file that has shrunk is
// indexed again.
//
// # Files
//
// The active file has the path of the sink, such as /var/log/lockstep/audit.jsonl. The rotated files are in the same
// directory, with names that chain.Rotated recognizes. They may be compressed with gzip; offsets always refer to the
// uncompressed text. A file is ignored if it does not start with '{', has no record in its first MiB, or is a copy of
// another file. Each audit file has an index file (mode 0600) in audit.jsonl.index/ (mode 0700). The index file is
// named after the audit file's content, so renaming or compressing the audit file does not affect it:
//
//	SEQ-HASH.idx    SEQ: sequence number of the first record, 20 digits, or 0
//	                HASH: 8 bytes of the SHA-256 of its line, in hex
//	SEQ-HASH.folders1.idx    the folders of each record; see below
//	SEQ-HASH.gz     for a file compressed by another program: a copy in the format of package seekgzip; see copies.go
//
// These files are removed together with their audit file, and may be deleted at any time.
//
// # Format
//
// Integers are little-endian, checksums are CRC-32C, and times are milliseconds since 1970.
//
//	magic "LSAIDX02" 8 | SHA-256 of the first record's line 32 | chunk ...
//	chunk  = header 136 | column 0 | ... | column 17        each column: rows x 4 bytes
//	header = rows 4 | skipped lines 4 | file start 8 | file end 8 | base time 8 | least time 8 | greatest time 8 |
//	         greatest time before 8 | columns of zeros 4 | checksums of columns 16, 17, 0 to 15 18 x 4 |
//	         checksum of all before 4
//
// A chunk holds up to 4096 rows, one for each record between the offsets "file start" and "file end". A chunk is
// written when it is full and more records follow, or when the audit file is rotated. Until then its rows are in memory
// and are rebuilt after a restart.
//
//	column  0   offset of the line from the chunk's file start
//	        1   eventTime minus base time, signed
//	        2   userIdentity.arn, or the claim    3  userIdentity.sessionContext.sessionIssuer.arn
//	        4   userIdentity.principalId          5  userIdentity.accessKeyId
//	        6   recipientAccountId                7, 8   resources[0] and [1].accountId; 0 if a repeat
//	        9, 10   resources[0] and [1].ARN      11  eventName; its lowest bit is readOnly
//	        12  sourceIPAddress                   13  errorCode
//	        14  requestID                         15  eventID
//	        16  userIdentity.origin.principalId   17  userIdentity.origin.name
//
// The claim is additionalEventData.claimedIdentity.arn. A chunk omits columns 16 and 17 if both are all zeros.
// Their bits in "columns of zeros" are inverted.
//
// Columns 2 to 17 are FNV-1a hashes of the text (32 bits, offset basis 2166136261, prime 16777619). An absent or empty
// text is stored as 0, and a text whose hash is 0 is stored as 1. The row of an intent or a withdrawal has the values
// of the event that it holds; see intent.go.
//
// # Folders
//
// The columns hash whole ARNs, so they cannot select a folder. A second file, whose name has its version, holds a slot
// for each chunk. That of chunk n begins at n x 32772:
//
//	slot = checksum of the first 132 bytes of the chunk's header and of the sets 4 | sets: rows x 8
//
// A set has four bits for each start of a resource's ARN that ends with a slash. Their numbers are the low six bits of
// each byte of its CRC-32C. A set with all bits stands for a line that was not read. A slot is written with its chunk.
// A search that finds it missing or invalid rebuilds it from the lines.
//
// # Order
//
// Records are returned newest first. Files are ordered by the time of their first record, and records within a file by
// offset. Within a file, eventTime can go backward, because concurrent calls may be recorded in a different order than
// they began. The time of a position is therefore defined as the greatest eventTime up to that position, which never
// decreases. This lets a search resume from (time, file, offset), and lets the results of several nodes be merged by
// time.
package index
