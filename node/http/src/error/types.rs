//! Registry of the error types that a client can receive.
//!
//! Every [`ApiError`](super::ApiError) is made from one of these types, so every `type`,
//! status and title in a response is listed here. `error_pages` generates the documentation from
//! this list.

use http::StatusCode;

/// Common prefix of all error types. It is a URN and not a URL, so that a type has the same name on
/// every cluster.
pub const PREFIX: &str = "urn:quorun:error:";
/// Path at which a node serves the documentation of the error types.
pub const PAGES: &str = "/errors";

/// Description of an error type.
#[derive(Debug)]
pub struct ErrorDescription {
    /// Last part of its `type`.
    pub slug: &'static str,
    /// HTTP status of the response.
    pub status: StatusCode,
    /// Value of the `title` member.
    pub title: &'static str,
    /// Meaning of the error.
    pub means: &'static str,
    /// Advice to the client.
    pub remedy: &'static str,
    /// True if the response has a `Retry-After` header.
    pub retry: bool,
    /// Members besides `type`, `title`, `status` and `detail`: the name and the meaning of each.
    pub members: &'static [(&'static str, &'static str)],
    /// JSON objects with `detail` and the additional members of real responses. Together they show
    /// every member.
    pub examples: &'static [&'static str],
}

macro_rules! error_types {
    ($(
        $kind:ident $slug:literal $status:ident $title:literal
        means $means:literal
        remedy $remedy:literal
        $(retry $retry:literal)?
        $(member $member:literal $says:literal)*
        example $($example:literal),+
    )*) => {
        /// Error type.
        #[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
        pub enum ErrorType {
            $(#[doc = $title] $kind,)*
        }

        impl ErrorType {
            /// All error types, in the order of the documentation.
            pub const ALL: &[Self] = &[$(Self::$kind,)*];

            /// Returns the description of the error type.
            #[must_use]
            pub const fn described(self) -> &'static ErrorDescription {
                match self {
                    $(Self::$kind => const {
                        &ErrorDescription {
                            slug: $slug,
                            status: StatusCode::$status,
                            title: $title,
                            means: $means,
                            remedy: $remedy,
                            retry: false $(|| $retry)?,
                            members: &[$(($member, $says),)*],
                            examples: &[$($example),+],
                        }
                    },)*
                }
            }
        }
    };
}

error_types! {
    InvalidRequest "invalid-request" UNPROCESSABLE_ENTITY "The request is not valid"
        means "Something in the body, the query or a header has a wrong type, an unknown name, or a value that is not allowed."
        remedy "Change what `field` names, as the detail says. Retrying the same request will fail again."
        member "field" "the invalid input: the path of a field in the body (`files[0].name`), the name of a parameter or a header, `query` or `body`"
        member "value" "its value, shortened if it is long, or its length if that is wrong. Omitted if it is missing, secret or of another type"
        member "limit" "the bound that it misses"
        example r#"{"detail": "limits.cpu_ms is 60000; at most 20000 is allowed", "field": "limits.cpu_ms", "limit": 20000, "value": 60000}"#

    InvalidBatch "invalid-batch" UNPROCESSABLE_ENTITY "Some jobs of the batch are not valid"
        means "Jobs of an atomic batch are not valid, so none of its jobs was accepted."
        remedy "Correct the jobs that `errors` names, or send the batch without `atomic`."
        member "field" "`jobs`"
        member "value" "how many are not valid"
        member "errors" "the problem of each of them, whose `field` begins with `jobs[N]`; the first 100"
        example r#"{"detail": "1 of 2 jobs are not valid, so none was accepted; errors says what is wrong with each (the first 100)", "errors": [{"detail": "jobs[1]: source (or files) is missing", "field": "jobs[1].source", "status": 422, "title": "The request is not valid", "type": "urn:quorun:error:invalid-request"}], "field": "jobs", "value": 1}"#

    NotJson "not-json" BAD_REQUEST "The body is not JSON"
        means "The body cannot be parsed as JSON in UTF-8, or is nested more than 128 deep."
        remedy "Look at the line and the column that the detail names. From a shell, check the quotes."
        member "field" "`body`, or the job of a batch"
        example r#"{"detail": "the body cannot be parsed as JSON in UTF-8: expected value at line 1 column 1", "field": "body"}"#

    NotUtf8 "not-utf8" BAD_REQUEST "The source is not UTF-8"
        means "The body of `/lang` is neither UTF-8 nor UTF-16. Quorun does not guess a legacy code page."
        remedy "Save the program as UTF-8. Send binary data as `files[].content_base64` to `/v1/jobs`."
        member "field" "`source`"
        member "value" "the offset of the first invalid byte, if there is one"
        example r#"{"detail": "the source is not UTF-8: byte 7 is wrong, and it looks like windows-1252; save it as UTF-8; bytes that are no text go as files[].content_base64 to /v1/jobs", "field": "source", "value": 7}"#

    EmptySource "empty-source" BAD_REQUEST "There is no program"
        means "The source, or all of the files together, are empty."
        remedy "Send the program's text: the body of `/lang`, `source` or `files` of `/v1/jobs`. With curl, `--data-binary @FILE` sends a file as it is."
        member "field" "`source`"
        example r#"{"detail": "the source is empty; send the program's text as the body", "field": "source"}"#

    TooLarge "too-large" PAYLOAD_TOO_LARGE "The request is too large"
        means "The body, the source, a stdin, the tests together or an atomic batch are over the limit."
        remedy "Send less, or ask the operator to raise [the limit](configuration.md)."
        member "field" "`body`, `source`, `stdin`, `tests`, `tests[N].stdin` or `batch`"
        member "value" "its size in bytes, if the request announced it"
        member "limit" "how large it may be, bytes"
        example r#"{"detail": "source is larger than 65536 bytes, which is the most that this cluster accepts (--max-source-kb)", "field": "source", "limit": 65536, "value": 70000}"#

    EncodedBody "encoded-body" UNSUPPORTED_MEDIA_TYPE "The body is compressed"
        means "The body has a `Content-Encoding`."
        remedy "Send it uncompressed."
        member "field" "`Content-Encoding`"
        member "value" "the encoding"
        example r#"{"detail": "the body has a Content-Encoding; send it as it is", "field": "Content-Encoding", "value": "gzip"}"#

    FormBody "form-body" UNSUPPORTED_MEDIA_TYPE "The body is a form"
        means "The body is a form, as `curl -F`, `curl --data-urlencode` and web pages send it."
        remedy "Send the program alone: `curl --data-binary @FILE`, or a job as JSON to `/v1/jobs`."
        member "field" "`Content-Type`"
        example r#"{"detail": "the body is a form, as curl -F sends it; send the file alone: curl --data-binary @FILE", "field": "content-type"}"#

    SlowBody "slow-body" REQUEST_TIMEOUT "The body did not arrive in time"
        means "The body took longer than 30 s. The content of a file may take longer, but not stop for 30 s."
        remedy "Use a faster connection, or smaller batches."
        member "field" "`body`"
        member "limit" "how long it may take, seconds"
        example r#"{"detail": "the body took longer than 30s", "field": "body", "limit": 30}"#

    IncompleteBody "incomplete-body" BAD_REQUEST "The body did not arrive whole"
        means "The connection broke, or the chunked encoding is invalid. Nothing was done."
        remedy "Send it again."
        member "field" "`body`"
        example r#"{"detail": "the body broke off: Invalid chunk size line", "field": "body"}"#

    MalformedRequest "malformed-request" BAD_REQUEST "The request cannot be read"
        means "The request is not HTTP, or is ambiguous, such as with two lengths. The node closes the connection."
        remedy "Check the request line, the header names, `Content-Length` and `Transfer-Encoding`."
        example r#"{"detail": "what was sent is not a request of HTTP/1.1; the connection is closed"}"#

    HeadTooLarge "head-too-large" REQUEST_HEADER_FIELDS_TOO_LARGE "The head of the request is too large"
        means "The request line and the headers together are larger than 64 KiB, or there are more than 100 headers."
        remedy "Send fewer headers; programs and their input go into the body."
        example r#"{"detail": "the head of the request is larger than 64 KiB, or has more than 100 headers"}"#

    AddressTooLong "address-too-long" URI_TOO_LONG "The path and the query are too long"
        means "The path and the query together are longer than 65534 bytes."
        remedy "Send long input as `stdin` of a job to `/v1/jobs`."
        example r#"{"detail": "the path and the query together are longer than 65534 bytes"}"#

    UnknownPath "unknown-path" NOT_FOUND "Unknown path"
        means "No call has this path."
        remedy "Look at [the calls](api.md)."
        example r#"{"detail": "/v2/jobs is not a path of this API; programs are posted to /lang/{language} or /v1/jobs"}"#

    WrongMethod "wrong-method" METHOD_NOT_ALLOWED "The path does not take this method"
        means "The path exists for other methods."
        remedy "Use a method that `Allow` names."
        example r#"{"detail": "/v1/queue does not take POST; the Allow header says what it takes"}"#

    MalformedPath "malformed-path" BAD_REQUEST "The path is malformed"
        means "A part of the path is not UTF-8 once it is decoded."
        remedy "Percent-encode its UTF-8 bytes."
        member "field" "`path`"
        example r#"{"detail": "a part of the path cannot be read: Invalid UTF-8 in `id`", "field": "path"}"#

    UnknownLanguage "unknown-language" NOT_FOUND "There is no such language"
        means "No language has this name or alias."
        remedy "Take one of `languages`, or have an admin [set it](custom-languages.md)."
        member "field" "where it was named: `language`, or `checker.language`"
        member "value" "the name"
        member "languages" "those that there are"
        example r#"{"detail": "\"cobol\" is not a language of this cluster; it has bash, c, cpp, python", "field": "language", "languages": ["bash", "c", "cpp", "python"], "value": "cobol"}"#

    LanguageDisabled "language-disabled" UNPROCESSABLE_ENTITY "The language is disabled"
        means "An admin has disabled the language. Jobs that were accepted before still run."
        remedy "Take another one, or ask an admin."
        member "field" "`language`"
        member "language" "its name"
        example r#"{"detail": "the language lua is disabled: it takes no jobs until an admin enables it", "field": "language", "language": "lua"}"#

    LanguageNotReady "language-not-ready" SERVICE_UNAVAILABLE "No node can run the language yet"
        means "No live node has the language yet. Usually the nodes are still looking for its image. Jobs are accepted once that is on its way."
        remedy "Retry. `GET /v1/languages/{name}` shows its state on each node."
        retry true
        member "field" "`language`"
        member "language" "its name"
        example r#"{"detail": "no node that lives can run the language lua as it is defined now; /v1/languages/lua says how it stands on each node", "field": "language", "language": "lua"}"#

    LanguageUnavailable "language-unavailable" UNPROCESSABLE_ENTITY "No node has the language"
        means "Every live node lacks the language. Usually its image is missing and cannot be pulled."
        remedy "Use another language, or ask the operator. The nodes check again periodically; `GET /v1/languages/{name}` shows their state."
        member "field" "`language`"
        member "language" "its name"
        member "nodes" "each node with its `reason`"
        example r#"{"detail": "no node has the language lua: node 1: there is no image lua:5.4 on the engine", "field": "language", "language": "lua", "nodes": [{"node": 1, "reason": "there is no image lua:5.4 on the engine"}]}"#

    LanguageChanged "language-changed" PRECONDITION_FAILED "The language has another version"
        means "The language does not have the version that `If-Match` or `If-None-Match` expects. Nothing was changed."
        remedy "Read it again, and send its new `ETag`."
        member "version" "what it has; 0 if it is not set, or not there"
        example r#"{"detail": "the language lua has version 7; look at it and decide again", "version": 7}"#

    LanguageOfFile "language-of-file" CONFLICT "The language is defined in a configuration file"
        means "The nodes' files define this language, so the API cannot remove it."
        remedy "Disable it: `PATCH` with `{\"disabled\": true}`."
        member "language" "its name"
        example r#"{"detail": "python is not set in the cluster but in the files of the nodes, which have it anyway; disable it with PATCH {\"disabled\": true}", "language": "python"}"#

    NameTaken "name-taken" CONFLICT "A name belongs to another language"
        means "The name of a language, or one of its aliases, is a name or an alias of another one."
        remedy "Take another name, or define the other language without it first."
        member "name" "the name"
        member "language" "the language that has it"
        example r#"{"detail": "\"py\" is a name or an alias of the language python; take another one, or define python without it first", "language": "python", "name": "py"}"#

    TooManyLanguages "too-many-languages" CONFLICT "Too many languages are set"
        means "The number of languages set through the API has reached its limit."
        remedy "Remove one first."
        member "limit" "how many may be set"
        example r#"{"detail": "256 languages are set, which is the most; remove one first", "limit": 256}"#

    UnknownJob "unknown-job" NOT_FOUND "There is no such job"
        means "There is no job of this id, it has expired, or it belongs to somebody else."
        remedy "Check the id against a [list](api.md#lists). `retention_s` sets how long a finished job is kept."
        member "job" "the id"
        example r#"{"detail": "there is no job 01900000-0000-7000-8000-000000000000; it may have expired", "job": "01900000-0000-7000-8000-000000000000"}"#

    AlreadyFinished "already-finished" CONFLICT "The job has already finished"
        means "A finished job cannot be cancelled."
        remedy "Nothing needs to be done."
        member "job" "its id"
        example r#"{"detail": "job 01900000-0000-7000-8000-000000000000 has already finished, and a result never changes", "job": "01900000-0000-7000-8000-000000000000"}"#

    Unfinished "unfinished" CONFLICT "The job has no result yet"
        means "Only a finished job can be removed; this one waits or runs."
        remedy "Cancel it first, or wait for its end."
        member "job" "its id"
        example r#"{"detail": "job 01900000-0000-7000-8000-000000000000 has not finished; cancel it first, or wait for its end", "job": "01900000-0000-7000-8000-000000000000"}"#

    Undelivered "undelivered" CONFLICT "The job's callback is still to be delivered"
        means "A job with a pending callback cannot be removed."
        remedy "Wait until `callback.state` is `delivered` or `failed`."
        member "job" "its id"
        example r#"{"detail": "the callback of job 01900000-0000-7000-8000-000000000000 is still to be delivered; it can be removed once it is delivered, or has failed for good", "job": "01900000-0000-7000-8000-000000000000"}"#

    NotDeliverable "not-deliverable" CONFLICT "The callback cannot be sent again"
        means "The job has no callback, has not finished, or its callback has used all attempts."
        remedy "Check the job's `callback`. After the last attempt, fetch the result yourself."
        member "job" "its id"
        example r#"{"detail": "job 01900000-0000-7000-8000-000000000000 has no callback", "job": "01900000-0000-7000-8000-000000000000"}"#

    IdempotencyConflict "idempotency-conflict" CONFLICT "The Idempotency-Key was used for another request"
        means "A job has this key, and was submitted with another request."
        remedy "Use a new key for a new request. If it should be the same request, compare the two."
        member "field" "`Idempotency-Key`"
        member "job" "the job that has the key"
        example r#"{"detail": "the Idempotency-Key was used for job 01900000-0000-7000-8000-000000000000 with a different request; use a new key for a new request", "field": "Idempotency-Key", "job": "01900000-0000-7000-8000-000000000000"}"#

    OlderNodes "older-nodes" CONFLICT "Some nodes are too old for this"
        means "Some nodes run a version that lacks this feature."
        remedy "Upgrade all nodes first."
        member "nodes" "their ids, where they are known"
        example r#"{"detail": "some nodes run an older program; upgrade all nodes first", "nodes": [2]}"#

    NotInteractive "not-interactive" CONFLICT "The job is not interactive"
        means "The job was submitted without `interactive`."
        remedy "Submit it with `\"interactive\": true`, or follow its events."
        member "job" "its id"
        example r#"{"detail": "job 01900000-0000-7000-8000-000000000000 was submitted without \"interactive\": true; follow it at /v1/jobs/01900000-0000-7000-8000-000000000000/events", "job": "01900000-0000-7000-8000-000000000000"}"#

    NotAWebSocket "not-a-websocket" BAD_REQUEST "This path takes WebSockets"
        means "The request opens no WebSocket, or one to `/attach` does not offer the subprotocol `quorun.attach.v1`."
        remedy "Use a client that speaks WebSocket, such as `quorun run --interactive`; see [interactive jobs](following.md#interactive-jobs-get-v1jobsidattach)."
        example r#"{"detail": "the request does not open a WebSocket with the subprotocol quorun.attach.v1: Connection header did not include 'upgrade'"}"#

    WebSocketVersion "websocket-version" UPGRADE_REQUIRED "Another version of WebSocket is needed"
        means "`Sec-WebSocket-Version` is missing, or is not 13. The answer has the right one."
        remedy "Use a client that follows RFC 6455."
        example r#"{"detail": "the WebSocket should have the version 13"}"#

    NoToken "no-token" UNAUTHORIZED "A token is needed"
        means "The cluster has tokens, and the request carries none, more than one, or something else in `Authorization`."
        remedy "Send `Authorization: Bearer TOKEN`, once. The operator issues tokens."
        example r#"{"detail": "missing API token: send one header Authorization: Bearer TOKEN (curl -H 'Authorization: Bearer TOKEN', quorun --token-file FILE); an admin creates tokens with quorun token create"}"#

    UnknownToken "unknown-token" UNAUTHORIZED "The token is not known"
        means "The token is invalid, has expired, or was revoked."
        remedy "Check that it is complete, or ask for a new one."
        example r#"{"detail": "invalid token; it may have been revoked or truncated"}"#

    NotAllowed "not-allowed" FORBIDDEN "The token may not do this"
        means "The token's role or scopes do not allow this request, or a temporary token cannot use the endpoint or field."
        remedy "Use a token with the necessary [role and scopes](authentication.md#roles-and-scopes), or change what `field` names."
        member "role" "the role that the token has"
        member "needed" "the role that would do"
        member "scopes" "the scopes of the endpoint"
        member "field" "the part of the request that the token does not allow"
        member "value" "its value"
        member "limit" "the most that the token allows"
        example r#"{"detail": "this takes a token with the role admin; this one has submit", "needed": "admin", "role": "submit"}"#,
            r#"{"detail": "this request needs a token with the scope sessions", "scopes": ["sessions"]}"#,
            r#"{"detail": "limits.cpu_ms: this token allows at most 2000, not 5000", "field": "limits.cpu_ms", "limit": 2000, "value": 5000}"#

    TokensDisabled "tokens-disabled" CONFLICT "Authentication is switched off"
        means "The node accepts requests without a token, so a new token would protect nothing."
        remedy "[Create the first admin token](../operating/security.md#tokens), and start all nodes with `--tokens`."
        example r#"{"detail": "this node asks for no tokens; start all nodes with --tokens FILE first"}"#

    NoSuchToken "no-such-token" NOT_FOUND "There is no such token"
        means "No token has the id in the path. It may have been revoked."
        remedy "`GET /v1/tokens` lists the ids."
        example r#"{"detail": "no token has this id"}"#

    TokenOfFile "token-of-file" CONFLICT "The token is defined in a file"
        means "The API cannot rotate or revoke a token of the nodes' token file."
        remedy "Change the file on every node."
        example r#"{"detail": "this token is in the file of --tokens; remove it on every node with `quorun token revoke ID --file FILE`"}"#

    TokenRotated "token-rotated" CONFLICT "The token was already rotated"
        means "A token can have only one successor."
        remedy "Rotate the successor, which the token names in `replaced_by`."
        example r#"{"detail": "this token was already rotated; its successor is 3f1c09a2b7de"}"#

    TooManyTokens "too-many-tokens" CONFLICT "The cluster has too many tokens"
        means "The cluster has reached its limit of tokens, and none has expired."
        remedy "Revoke unused tokens. Give the users of a site temporary tokens, which have no limit."
        member "limit" "the maximum number of tokens"
        example r#"{"detail": "the cluster has 10000 valid tokens, which is the maximum", "limit": 10000}"#

    ForeignOrigin "foreign-origin" FORBIDDEN "Web pages from elsewhere may not use this node"
        means "A web page of another origin has called a node without tokens."
        remedy "Give the cluster [tokens](../operating/security.md#tokens), or list the origin with `--cors-origin`."
        member "field" "`Origin`"
        member "value" "the origin"
        example r#"{"detail": "the request comes from a web page of another origin, and this node has no tokens by which it could know who sent it; --cors-origin lists the origins that may", "field": "Origin", "value": "https://pages.example"}"#

    RateLimited "rate-limited" TOO_MANY_REQUESTS "Rate limit exceeded"
        means "The token has exceeded its request rate at this node. `RateLimit-Policy` and `RateLimit` show the quota."
        remedy "Retry after `Retry-After`. Submit and await jobs in batches."
        retry true
        member "field" "`requests`, or `end_user.requests` for the limit of an end user"
        member "limit" "how many it may make in a second"
        example r#"{"detail": "this token may make 5 requests a second at each node, and 10 at once after a pause; the next one in 1 s", "field": "requests", "limit": 5}"#

    OwnerBusy "owner-busy" TOO_MANY_REQUESTS "Too many unfinished jobs"
        means "The owner, or one of its end users, has reached its limit of unfinished work."
        remedy "Retry after `Retry-After`, when some of its jobs have finished."
        retry true
        member "field" "`jobs` or `end_user.jobs` (without a result), `queue.jobs` or `queue.bytes` (of those that wait)"
        member "value" "how much there is"
        member "limit" "how much there may be"
        example r#"{"detail": "team-7 has 4 unfinished jobs of the 4 that its token allows in the whole cluster", "field": "jobs", "limit": 4, "value": 4}"#

    QueueFull "queue-full" TOO_MANY_REQUESTS "The queue is full"
        means "The cluster's queue has reached its limit of jobs, bytes or different requirements."
        remedy "Retry after `Retry-After`, at any node. The limit does not reject the retry of an accepted job."
        retry true
        member "field" "`queue.jobs`, `queue.bytes`, or `requires` for the number of different requirements"
        member "value" "how many wait, or what they hold"
        member "limit" "how many may wait, or what they may hold"
        example r#"{"detail": "100000 jobs are waiting, which is the most that this cluster accepts", "field": "queue.jobs", "limit": 100000, "value": 100000}"#

    ClientBusy "client-busy" TOO_MANY_REQUESTS "Too many concurrent requests from this client"
        means "This address has reached its limit of open requests or bytes at this node."
        remedy "Wait until some requests end. Clients behind one address share [the limits](configuration.md)."
        retry true
        member "field" "`connections`, `waiting` (requests that wait for a job, or follow one) or `body_bytes` (of requests and large answers that are under way)"
        member "value" "how much there would be"
        member "limit" "how much there may be"
        example r#"{"detail": "this address would have 513 requests that wait for a job at this node, and may have 512; let some of them end first", "field": "waiting", "limit": 512, "value": 513}"#

    NodeBusy "node-busy" SERVICE_UNAVAILABLE "This node is overloaded"
        means "This node has reached its limit of open requests or bytes."
        remedy "Retry, here or at another node."
        retry true
        member "field" "`connections`, `waiting` or `body_bytes`"
        member "value" "how much there would be"
        member "limit" "how much there may be"
        example r#"{"detail": "this node would have 2049 requests that wait for a job, and may have 2048; try again, or another node", "field": "waiting", "limit": 2048, "value": 2049}"#

    DiskFull "disk-full" SERVICE_UNAVAILABLE "This node is low on disk space"
        means "This node rejects jobs to keep room for those that it has accepted."
        remedy "Try another node. The operator must free space, or lower `--min-free-mb`."
        retry true
        member "left_mib" "the room that is left, MiB"
        example r#"{"detail": "the disk of this node has 100 MiB left; other nodes may still take jobs", "left_mib": 100}"#

    NoQuorum "no-quorum" SERVICE_UNAVAILABLE "The cluster has no leader that this node can reach"
        means "The voters have no majority or are electing a leader, or this node is cut off or shutting down. Nothing was changed."
        remedy "Retry at any node. If the error persists, check `GET /readyz` of each node."
        retry true
        example r#"{"detail": "no leader was reached within 10s; nothing was changed; try again, at any node"}"#

    ClusterUnreachable "cluster-unreachable" SERVICE_UNAVAILABLE "Another cluster does not answer"
        means "Several clusters share this address. The one responsible for the job or its `Idempotency-Key` does not answer, but may have accepted the request."
        remedy "Retry after `Retry-After`, with the same key."
        retry true
        member "cluster" "its name"
        example r#"{"detail": "the cluster west does not answer, and this request needs it", "cluster": "west"}"#

    Unconfirmed "unconfirmed" SERVICE_UNAVAILABLE "The cluster did not confirm the request in time"
        means "The cluster may have accepted the request, or may still do so."
        remedy "Send a submission again with the same `Idempotency-Key`, or look for `job`. Changes of the cluster or of a language can be sent again."
        retry true
        member "job" "the id that the job has if it was accepted; of a submission only"
        example r#"{"detail": "the cluster did not confirm within 10s; whether the request was taken is not known: look for job 01900000-0000-7000-8000-000000000000, or send the request again with the same Idempotency-Key", "job": "01900000-0000-7000-8000-000000000000"}"#

    NodeFailing "node-failing" SERVICE_UNAVAILABLE "This node is failing"
        means "This node cannot read its disk, or is too sick to keep its ledger up to date. Or it is an executor node, and reaches no member or was asked for a backup."
        remedy "Try another node. The node's log has the cause."
        retry true
        example r#"{"detail": "the ledger could not be read: input/output error; try another node"}"#

    LedgerDiffers "ledger-differs" SERVICE_UNAVAILABLE "The ledger of this node differs from the others'"
        means "This node has computed another ledger from the same log. It serves no requests."
        remedy "Try another node. The detail tells the operator what to do."
        retry true
        example r#"{"detail": "this node does not serve clients: its ledger differs from that of node 1, 3 at entry 117, and these are most of the voters"}"#

    NodeEnding "node-ending" SERVICE_UNAVAILABLE "This node is about to end"
        means "The node began to shut down while this request waited. Accepted work continues."
        remedy "Ask another node, for `job` if the error has one."
        retry true
        member "job" "the job that was waited for"
        example r#"{"detail": "job 01900000-0000-7000-8000-000000000000 was accepted and goes on; ask another node for it at /v1/jobs/01900000-0000-7000-8000-000000000000", "job": "01900000-0000-7000-8000-000000000000"}"#

    AttemptsLost "attempts-lost" SERVICE_UNAVAILABLE "No node has completed the change of the session"
        means "The nodes have failed to create or change a session, mostly because they or their sandboxes ended. Its files and variables are as before."
        remedy "Send the request again; a `rewind` needs a new `Idempotency-Key`. If the error stays, an operator must remove the cause in `detail`."
        retry true
        example r#"{"detail": "gave up after 3 of 3 attempts; the last one: its node restarted; try again, a rewind with a new Idempotency-Key"}"#

    NotFinished "not-finished" GATEWAY_TIMEOUT "The job has not finished yet"
        means "`/lang` waited for ten minutes. The job was accepted and continues."
        remedy "Ask for `job` later."
        member "job" "its id"
        example r#"{"detail": "job 01900000-0000-7000-8000-000000000000 was accepted but has not finished in 600s; ask for it at /v1/jobs/01900000-0000-7000-8000-000000000000", "job": "01900000-0000-7000-8000-000000000000"}"#

    UnknownFile "unknown-file" NOT_FOUND "There is no such file"
        means "The owner of the token has not stored a file with this SHA-256, or it has expired."
        remedy "Store it with `PUT`; [files](api.md#files) are kept for a time after their last use."
        member "sha256" "the SHA-256"
        member "field" "of a submission: the field that refers to the file"
        example r#"{"detail": "there is no file e3b0c44298fc1c149afbf4c8996fb92427ae41e4649b934ca495991b7852b855; it may have expired", "field": "tests[0].stdin_sha256", "sha256": "e3b0c44298fc1c149afbf4c8996fb92427ae41e4649b934ca495991b7852b855"}"#

    UnknownProblem "unknown-problem" NOT_FOUND "There is no such problem"
        means "The owner of the token has not stored a problem with this name."
        remedy "Store it with `quorun problem push` or `PUT /v1/problems/{name}`, or look at `GET /v1/problems`."
        member "problem" "the name"
        member "field" "`problem` or `test_set` of the submission that names it"
        example r#"{"detail": "there is no problem summ", "field": "problem", "problem": "summ"}"#

    NotTried "not-tried" SERVICE_UNAVAILABLE "The cluster could not try the problem"
        means "A job of the problem's [trial](problems.md#the-trial) has failed in the cluster, was cancelled, or has not finished in time. The problem is not stored."
        remedy "Try again when the cluster is less busy. `detail` names the job and the cause."
        retry true
        example r#"{"detail": "the cluster could not try the problem: job 01a2c715-74a1-7606-81d2-495836815d07 has not finished within 600 s"}"#

    TooManyProblems "too-many-problems" CONFLICT "The owner has too many problems"
        means "The owner has reached its limit of problems."
        remedy "Remove unused problems."
        member "limit" "how many there may be"
        example r#"{"detail": "this owner has 10000 problems, which is the most", "limit": 10000}"#

    UnknownRejudging "unknown-rejudging" NOT_FOUND "There is no such rejudging"
        means "The owner of the token has none with this id. It may have been discarded, or removed after 30 days."
        remedy "Look at `GET /v1/rejudgings`."
        member "rejudging" "the id"
        example r#"{"detail": "there is no rejudging 01900000-0000-7000-8000-000000000000", "rejudging": "01900000-0000-7000-8000-000000000000"}"#

    UnfinishedRejudging "unfinished-rejudging" CONFLICT "The rejudging is not finished"
        means "Some of its jobs have no result yet."
        remedy "Wait until its `state` is `ready`."
        member "value" "how many jobs have finished"
        member "limit" "how many there are so far"
        example r#"{"detail": "3 of 12 jobs have finished so far", "value": 3, "limit": 12}"#

    TooManyRejudgings "too-many-rejudgings" CONFLICT "There are too many rejudgings"
        means "The owner or the cluster has reached its limit of rejudgings."
        remedy "Discard some of them. What was applied stays."
        member "limit" "how many there may be"
        example r#"{"detail": "there are 1000 rejudgings, which is the most", "limit": 1000}"#

    WrongHash "wrong-hash" UNPROCESSABLE_ENTITY "The content has another SHA-256"
        means "The body does not have the SHA-256 that the path names. Nothing was stored."
        remedy "Send the file unchanged: `curl -T FILE`, or `--data-binary @FILE`. If it changed meanwhile, compute the hash again."
        member "field" "`body`"
        member "sha256" "the SHA-256 of the body"
        example r#"{"detail": "the body has the SHA-256 e3b0c44298fc1c149afbf4c8996fb92427ae41e4649b934ca495991b7852b855, not the one in the path; nothing was stored", "field": "body", "sha256": "e3b0c44298fc1c149afbf4c8996fb92427ae41e4649b934ca495991b7852b855"}"#

    FileNeeded "file-needed" CONFLICT "The file is needed"
        means "A job that has not finished, a session, a problem or a rejudging needs the file."
        remedy "Wait for the job or the rejudging, or remove the session or the problem. Purging an earlier run of a session releases its files."
        member "sha256" "the hash"
        member "needed_by" "up to 10 of those that need it"
        example r#"{"detail": "the file is needed by problem sum", "needed_by": [{"id": "sum", "kind": "problem"}], "sha256": "5891b5b522d5df086d0ff0b110fbd9d21bb4fc7163af34d08286a2e846f6be03"}"#

    FileQuota "file-quota" CONFLICT "The owner's files are too large together"
        means "The owner's files and the last runs of its sessions are larger than the cluster allows, or would be with this file."
        remedy "Remove unused files or sessions, or ask the operator to raise `--files-per-owner-mb`."
        member "value" "their size, with this file, bytes"
        member "limit" "how large they may be, bytes"
        example r#"{"detail": "the files and sessions of this owner hold 1048000 bytes; with 1000 more it would be more than 1048576", "limit": 1048576, "value": 1049000}"#

    FileNotStored "file-not-stored" SERVICE_UNAVAILABLE "The file was not stored"
        means "Neither a majority of the voters nor the object storage has confirmed the file."
        remedy "Retry. If the error persists, check `GET /v1/cluster`, the disks and the object storage."
        retry true
        member "value" "how many voters have it, without an object storage"
        member "limit" "how many are needed, without an object storage"
        example r#"{"detail": "1 of the 2 nodes that are needed have stored the file: node 3: the disk of this node has no room for the file", "limit": 2, "value": 1}"#

    FileUnavailable "file-unavailable" SERVICE_UNAVAILABLE "The content of the file cannot be read"
        means "The cluster knows the file, but the nodes that have its content are away, or the object storage fails or has other bytes."
        remedy "Try again when the nodes or the storage are back, or store the file again."
        retry true
        member "sha256" "the SHA-256"
        example r#"{"detail": "no node has the content of file e3b0c44298fc1c149afbf4c8996fb92427ae41e4649b934ca495991b7852b855", "sha256": "e3b0c44298fc1c149afbf4c8996fb92427ae41e4649b934ca495991b7852b855"}"#

    UnknownEnvironment "unknown-environment" NOT_FOUND "There is no such environment"
        means "The caller has no environment with this name, or no build of it with this tag is ready."
        remedy "`GET /v1/environments` lists them with their tags and builds."
        member "environment" "the name"
        member "field" "`environment`, if a job or a problem names it"
        example r#"{"detail": "the environment \"app\" does not exist", "environment": "app"}"#,
            r#"{"detail": "the environment \"app\" does not exist", "environment": "app", "field": "environment"}"#

    TooManyEnvironments "too-many-environments" CONFLICT "The owner has too many environments"
        means "The owner has reached its limit of environments. They do not expire."
        remedy "Remove unused environments."
        member "limit" "how many there may be"
        example r#"{"detail": "this owner has 10000 environments, which is the most (--sessions-per-owner)", "limit": 10000}"#

    BuildFailed "build-failed" UNPROCESSABLE_ENTITY "The build has failed"
        means "The environment was not built. Sessions still get its previous version."
        remedy "Correct the cause and send the request again. Steps that have succeeded are cached."
        member "build" "the path of the build, which has its log"
        example r#"{"detail": "step 1 (RUN false): exit code 1", "build": "/v1/environments/app/builds/01900000-0000-7000-8000-000000000002"}"#

    UnknownSession "unknown-session" NOT_FOUND "There is no such session"
        means "No session of the caller has this id, or it has expired."
        remedy "Create a new session. `ttl_s` says how long one is kept after its last run."
        member "session" "the id"
        example r#"{"detail": "there is no such session; it may have expired", "session": "01900000-0000-7000-8000-000000000000"}"#

    UnknownSessionFile "unknown-session-file" NOT_FOUND "The session has no such file"
        means "The session has nothing with this path. Below `files`, it may also have something that is no regular file."
        remedy "`GET /v1/sessions/{id}/files` lists its files."
        member "path" "the path"
        example r#"{"detail": "the session has no file \"data.csv\"", "path": "data.csv"}"#

    PermissionDenied "permission-denied" FORBIDDEN "The session's user may not do this"
        means "The session's file system has refused the call to its user. The token is not the reason."
        remedy "Change the permissions, or name another `user`, such as `root`."
        member "path" "the path"
        example r#"{"detail": "/etc/shadow: Permission denied (os error 13)", "path": "/etc/shadow"}"#

    WrongPathType "wrong-path-type" UNPROCESSABLE_ENTITY "The path has another type"
        means "The call needs a file where the session has a folder, or a folder where it has something else."
        remedy "`?depth=0` describes a path, and `?depth=1` lists a folder."
        member "path" "the path"
        example r#"{"detail": "/etc: Is a directory (os error 21)", "path": "/etc"}"#

    UnknownProcess "unknown-process" NOT_FOUND "The session has no such process"
        means "The process has ended, perhaps with the session's machine."
        remedy "`GET /v1/sessions/{id}/processes` lists those that run."
        member "pid" "its number"
        example r#"{"detail": "the session has no process 12; it may have ended", "pid": 12}"#

    PortClosed "port-closed" BAD_GATEWAY "Nothing listens on the session's port"
        means "The server has not started yet, or has ended. It has not got the request."
        remedy "Start the server, and try again. A command in the session's `start` runs again after each restore."
        example r#"{"detail": "nothing listens on port 8000 of the session"}"#

    PortFailed "port-failed" BAD_GATEWAY "The session's server has not answered"
        means "The server has closed the connection, stayed silent for too long, or sent something other than HTTP/1. It may have acted on the request."
        remedy "Read the server's output. For other protocols, use the tunnel."
        example r#"{"detail": "the server on port 8000 has given no HTTP answer: connection closed before message completed"}"#

    MachineFailed "machine-failed" SERVICE_UNAVAILABLE "The session's machine has failed"
        means "The machine cannot be reached, or has ended during the call. The last checkpoint is whole."
        remedy "Try again. The next run restores the session if necessary."
        retry true
        example r#"{"detail": "the session's machine has failed: it has not answered in time"}"#

    TooManySessions "too-many-sessions" CONFLICT "The owner has too many sessions"
        means "The owner has reached its limit of sessions."
        remedy "Remove unused sessions, or give them a shorter `ttl_s`."
        member "limit" "how many there may be"
        example r#"{"detail": "this owner has 10000 sessions, which is the most (--sessions-per-owner)", "limit": 10000}"#

    SessionBusy "session-busy" CONFLICT "The session is busy"
        means "A run that the request must follow did not end in time, or the session has too many runs under way."
        remedy "Wait for its job, or cancel it."
        member "job" "the job of the run"
        example r#"{"detail": "the session is busy with job 01900000-0000-7000-8000-000000000000; wait for it, or cancel it", "job": "01900000-0000-7000-8000-000000000000"}"#

    NoSuchRange "no-such-range" RANGE_NOT_SATISFIABLE "The file does not have this range"
        means "The `Range` header asks for bytes behind the end of the file."
        remedy "`Content-Range` has the size of the file."
        member "field" "`Range`"
        member "limit" "size of the file, bytes"
        example r#"{"detail": "the file has 5 bytes, and the range begins behind them", "field": "Range", "limit": 5}"#

    UnknownNode "unknown-node" NOT_FOUND "There is no such node"
        means "No node of the cluster has this id."
        remedy "`GET /v1/cluster` lists the nodes. Ids are not reused."
        member "node" "the id"
        example r#"{"detail": "node 9 does not belong to this cluster; its nodes are 1, 2, 3", "node": 9}"#

    NodeAlive "node-alive" CONFLICT "A node of the cluster has this address"
        means "A new node has the address of a member that was not declared lost."
        remedy "Give it an address of its own, or remove the member first."
        member "node" "the member"
        example r#"{"detail": "node 2 has the address 10.0.0.2:7000 and was not declared lost; a new node needs an address of its own, or node 2 has to be removed first", "node": 2}"#

    NoMajorityLeft "no-majority-left" CONFLICT "The cluster would lose its majority"
        means "Without the node, no majority of the voters would be alive."
        remedy "Bring nodes back, or add some, first."
        member "node" "the node"
        example r#"{"detail": "without node 1, 1 of 2 voters would be alive, which is no majority; bring nodes back or add some first", "node": 1}"#

    NotAVoter "not-a-voter" CONFLICT "Only a voter can lead"
        means "The request names a learner or an executor node."
        remedy "Name a voter: `role` in `GET /v1/cluster`."
        member "node" "the node"
        example r#"{"detail": "node 6 has no vote; only voters lead", "node": 6}"#

    LeaderNotMoved "leader-not-moved" CONFLICT "The leadership was not moved"
        means "There is no other voter, or the named one has not taken over."
        remedy "The detail says why; try again, or name another node."
        example r#"{"detail": "there is no other voter"}"#

    Internal "internal" INTERNAL_SERVER_ERROR "Quorun has a bug"
        means "The request has hit a bug. The node continues."
        remedy "Report it, with the node's log of that time."
        example r#"{"detail": "the request could not be handled; the node's log has the place"}"#
}

impl ErrorType {
    /// Returns the error type whose `type` ends with this slug.
    pub fn of_slug(slug: &str) -> Option<Self> {
        Self::ALL
            .iter()
            .copied()
            .find(|kind| kind.described().slug == slug)
    }

    /// Returns the value of the `type` member.
    pub fn uri(self) -> String {
        format!("{PREFIX}{}", self.described().slug)
    }

    /// Returns whether an error of this type can have a member with this name.
    pub fn has(self, member: &str) -> bool {
        let mut members = self.described().members.iter();
        members.any(|(name, _)| *name == member)
    }

    /// Returns examples of complete response bodies.
    pub fn examples(self) -> impl Iterator<Item = serde_json::Value> {
        let examples = self.described().examples.iter();
        examples.map(move |example| self.complete(example))
    }

    fn complete(self, example: &str) -> serde_json::Value {
        // The tests check that every example in the list parses.
        let mut shown: serde_json::Map<String, serde_json::Value> =
            serde_json::from_str(example).unwrap_or_default();
        shown.insert("type".to_owned(), self.uri().into());
        shown.insert("title".to_owned(), self.described().title.into());
        shown.insert("status".to_owned(), self.described().status.as_u16().into());
        shown.into()
    }
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeSet;

    use serde_json::{Map, Value};

    use super::*;

    #[test]
    fn every_error_type_has_a_complete_example() {
        let mut slugs = BTreeSet::new();
        for kind in ErrorType::ALL {
            let described = kind.described();
            assert!(slugs.insert(described.slug), "{kind:?} is not alone");
            assert_eq!(ErrorType::of_slug(described.slug), Some(*kind));
            let sound = |c: char| c.is_ascii_lowercase() || c.is_ascii_digit() || c == '-';
            assert!(described.slug.chars().all(sound), "{kind:?}");
            assert!(described.status.is_client_error() || described.status.is_server_error());
            for text in [described.title, described.means, described.remedy] {
                assert!(
                    text.starts_with(|c: char| !c.is_lowercase()),
                    "{kind:?}: {text}"
                );
            }
            let mut shown = Map::new();
            for example in described.examples {
                shown.extend(serde_json::from_str::<Map<String, Value>>(example).unwrap());
            }
            let has: BTreeSet<_> = shown.keys().map(String::as_str).collect();
            let mut should: BTreeSet<_> = described.members.iter().map(|(name, _)| *name).collect();
            should.insert("detail");
            assert_eq!(has, should, "{kind:?}");
        }
    }
}
