# The HTTP API of `ragfs serve` (docs/reference/http.md). This file is compiled into the server and served at
# /openapi.json.
#
# The server rejects every parameter, header and JSON field that an operation does not list here. `x-scan` marks
# operations whose cost grows with the size of the tree or file; the server limits how many run at the same time.
# openapi_test.cc compares this file with the routes.
openapi: 3.1.0
info:
  title: RAGFS
  version: replaced by the server
  description: A file system for AI agents with an AGFS-compatible API.
  license: {name: Apache-2.0, identifier: Apache-2.0}
jsonSchemaDialect: 'https://json-schema.org/draft/2020-12/schema'

# Fragments that the operations share. The served document has them expanded.
x-fragments:
  - &public {description: Requires no token., security: []}
  - &needs_token {description: Requires a valid token., security: [{bearer: []}]}
  - &needs_read {description: Requires the read scope., security: [{bearer: []}]}
  - &needs_write {description: Requires the write scope., security: [{bearer: []}]}
  - &needs_admin {description: Requires the admin scope., security: [{bearer: []}]}
  - &needs_metrics {description: Requires the metrics scope., security: [{bearer: []}]}
  - &error {$ref: '#/components/responses/Error'}
  - &message
    description: Success.
    content: {application/json: {schema: {$ref: '#/components/schemas/Message'}}}
  - &common_errors
    '400': *error
    '401': *error
    '403': *error
    '404': *error
    '413': *error
    '415': *error
    '421': *error
    '431': *error
    '503': *error
    '504': *error

paths:
  /api/v1/files:
    get:
      operationId: readFile
      summary: Read a file or a range of it.
      <<: *needs_read
      parameters:
        - {$ref: '#/components/parameters/path'}
        - {$ref: '#/components/parameters/offset'}
        - {name: size, in: query, required: false, schema: {type: integer, minimum: -1, maximum: 9223372036854775807}}
        - {name: stream, in: query, required: false, schema: {type: boolean}}
        - {$ref: '#/components/parameters/If-Match'}
        - {$ref: '#/components/parameters/If-None-Match'}
        - {$ref: '#/components/parameters/Range'}
        - {$ref: '#/components/parameters/If-Range'}
      responses:
        '200':
          description: Success.
          content: {application/octet-stream: {schema: {}}}
          headers: {ETag: {schema: {type: string}}}
        '206':
          description: Success.
          content: {application/octet-stream: {schema: {}}}
          headers: {ETag: {schema: {type: string}}, Content-Range: {required: true, schema: {type: string}}}
        '304':
          description: The file matches If-None-Match.
          headers: {ETag: {schema: {type: string}}}
        '412': *error
        '416': *error
        <<: *common_errors
    put:
      operationId: writeFile
      summary: Create or replace a file, append to it, or write at an offset.
      <<: *needs_write
      parameters:
        - {$ref: '#/components/parameters/path'}
        - {$ref: '#/components/parameters/append'}
        - {$ref: '#/components/parameters/offset'}
        - {$ref: '#/components/parameters/If-Match'}
        - {$ref: '#/components/parameters/If-None-Match'}
      requestBody: {content: {application/octet-stream: {schema: {}}}}
      responses:
        '200':
          description: Success.
          content: {application/json: {schema: {$ref: '#/components/schemas/Message'}}}
          headers: {ETag: {schema: {type: string}}}
        '409': *error
        '412': *error
        '507': *error
        <<: *common_errors
    post:
      operationId: createFile
      summary: Create an empty file.
      <<: *needs_write
      parameters:
        - {$ref: '#/components/parameters/path'}
      responses:
        '201': *message
        '409': *error
        '507': *error
        <<: *common_errors
    delete:
      operationId: removeFile
      summary: Remove a file or directory.
      <<: *needs_write
      parameters:
        - {$ref: '#/components/parameters/path'}
        - {$ref: '#/components/parameters/recursive'}
        - {name: force, in: query, required: false, schema: {type: boolean}}
        - {$ref: '#/components/parameters/If-Match'}
        - {$ref: '#/components/parameters/If-None-Match'}
      responses:
        '200': *message
        '409': *error
        '412': *error
        '507': *error
        <<: *common_errors

  /api/v1/directories:
    get:
      operationId: listDirectory
      summary: List a directory.
      <<: *needs_read
      parameters:
        - {$ref: '#/components/parameters/path'}
        - {name: page_size, in: query, schema: {type: integer, minimum: 1, maximum: 9223372036854775807}}
        - {name: continuation_token, in: query, required: false, schema: {type: string}}
      responses:
        '200':
          description: Success.
          content: {application/json: {schema: {$ref: '#/components/schemas/Listing'}}}
        <<: *common_errors
    post:
      operationId: makeDirectory
      summary: Create a directory.
      <<: *needs_write
      parameters:
        - {$ref: '#/components/parameters/path'}
        - {$ref: '#/components/parameters/mode'}
      responses:
        '201': *message
        '409': *error
        '501': *error
        '507': *error
        <<: *common_errors
    delete:
      operationId: removeDirectory
      summary: Remove a file or directory.
      <<: *needs_write
      parameters:
        - {$ref: '#/components/parameters/path'}
        - {$ref: '#/components/parameters/recursive'}
        - {name: force, in: query, required: false, schema: {type: boolean}}
        - {$ref: '#/components/parameters/If-Match'}
        - {$ref: '#/components/parameters/If-None-Match'}
      responses:
        '200': *message
        '409': *error
        '412': *error
        '507': *error
        <<: *common_errors

  /api/v1/stat:
    get:
      operationId: stat
      summary: Get the metadata of a file or directory.
      <<: *needs_read
      parameters:
        - {$ref: '#/components/parameters/path'}
      responses:
        '200':
          description: Success.
          content: {application/json: {schema: {$ref: '#/components/schemas/FileInfo'}}}
        <<: *common_errors

  /api/v1/rename:
    post:
      operationId: rename
      summary: Move a file or directory.
      <<: *needs_write
      parameters:
        - {$ref: '#/components/parameters/path'}
      requestBody:
        required: true
        content:
          application/json:
            schema:
              type: object
              additionalProperties: false
              required: [newPath]
              properties:
                newPath: {type: string, minLength: 1}
      responses:
        '200': *message
        '409': *error
        '507': *error
        <<: *common_errors

  /api/v1/chmod:
    post:
      operationId: chmod
      summary: Set the permission bits.
      <<: *needs_write
      parameters:
        - {$ref: '#/components/parameters/path'}
      requestBody:
        required: true
        content:
          application/json:
            schema:
              type: object
              additionalProperties: false
              required: [mode]
              properties:
                mode: {type: integer, minimum: 0, maximum: 4095}
      responses:
        '200': *message
        '409': *error
        '501': *error
        '507': *error
        <<: *common_errors

  /api/v1/truncate:
    post:
      operationId: truncate
      summary: Shrink a file, or extend it with zeros.
      <<: *needs_write
      parameters:
        - {$ref: '#/components/parameters/path'}
        - {name: size, in: query, required: true, schema: {type: integer, minimum: 0}}
      responses:
        '200': *message
        '409': *error
        '507': *error
        <<: *common_errors

  /api/v1/touch:
    post:
      operationId: touch
      summary: Create an empty file, or set the modification time to now.
      <<: *needs_write
      parameters:
        - {$ref: '#/components/parameters/path'}
      responses:
        '200': *message
        '409': *error
        '507': *error
        <<: *common_errors

  /api/v1/symlink:
    post:
      operationId: symlink
      summary: Not supported. Symbolic links are followed but cannot be created.
      <<: *needs_write
      parameters:
        - {$ref: '#/components/parameters/path'}
      requestBody:
        required: true
        content:
          application/json:
            schema:
              type: object
              additionalProperties: false
              required: []
              properties:
                target: {type: string}
      responses:
        '200': *message
        '409': *error
        '501': *error
        '507': *error
        <<: *common_errors

  /api/v1/readlink:
    get:
      operationId: readlink
      summary: Not supported. Symbolic links are followed but cannot be read.
      <<: *needs_read
      parameters:
        - {$ref: '#/components/parameters/path'}
      responses:
        '200': *message
        '501': *error
        <<: *common_errors

  /api/v1/mkdir:
    post:
      operationId: mkdirAlias
      summary: Alias of POST /directories.
      <<: *needs_write
      parameters:
        - {$ref: '#/components/parameters/path'}
        - {$ref: '#/components/parameters/mode'}
      responses:
        '201': *message
        '409': *error
        '501': *error
        '507': *error
        <<: *common_errors

  /api/v1/write:
    post:
      operationId: writeAlias
      summary: Alias of PUT /files that also accepts the content as the JSON field data.
      <<: *needs_write
      parameters:
        - {$ref: '#/components/parameters/path'}
        - {$ref: '#/components/parameters/append'}
        - {$ref: '#/components/parameters/offset'}
        - {$ref: '#/components/parameters/If-Match'}
        - {$ref: '#/components/parameters/If-None-Match'}
      requestBody:
        required: true
        content:
          application/json:
            schema:
              type: object
              additionalProperties: false
              required: [data]
              properties:
                data: {type: string}
          application/octet-stream: {schema: {}}
      responses:
        '200':
          description: Success.
          content: {application/json: {schema: {$ref: '#/components/schemas/Message'}}}
          headers: {ETag: {schema: {type: string}}}
        '409': *error
        '412': *error
        '507': *error
        <<: *common_errors

  /api/v1/list:
    get:
      operationId: listAlias
      summary: Alias of GET /directories.
      <<: *needs_read
      parameters:
        - {$ref: '#/components/parameters/path'}
        - {name: page_size, in: query, schema: {type: integer, minimum: 1, maximum: 9223372036854775807}}
        - {name: continuation_token, in: query, required: false, schema: {type: string}}
      responses:
        '200':
          description: Success.
          content: {application/json: {schema: {$ref: '#/components/schemas/Listing'}}}
        <<: *common_errors

  /api/v1/read_many:
    post:
      operationId: readMany
      summary: Read several small files.
      <<: *needs_read
      requestBody:
        required: true
        content:
          application/json:
            schema:
              type: object
              additionalProperties: false
              required: [paths]
              properties:
                paths: {type: array, minItems: 1, maxItems: 1000, items: {type: string, minLength: 1}}
      responses:
        '200':
          description: Success.
          content: {application/json: {schema: {$ref: '#/components/schemas/ReadFiles'}}}
        <<: *common_errors

  /api/v1/stat_many:
    post:
      operationId: statMany
      summary: Get the metadata of several files or directories.
      <<: *needs_read
      requestBody:
        required: true
        content:
          application/json:
            schema:
              type: object
              additionalProperties: false
              required: [paths]
              properties:
                paths: {type: array, minItems: 1, maxItems: 1000, items: {type: string, minLength: 1}}
      responses:
        '200':
          description: Success.
          content: {application/json: {schema: {$ref: '#/components/schemas/StatFiles'}}}
        <<: *common_errors

  /api/v1/abstracts:
    get:
      operationId: listWithAbstracts
      summary: List a directory with the abstract of each subdirectory.
      <<: *needs_read
      x-scan: true
      parameters:
        - {$ref: '#/components/parameters/path'}
        - {name: levels, in: query, required: false, schema: {type: integer, minimum: 1, maximum: 64, default: 1}}
        - {name: node_limit, in: query, required: false, schema: {type: integer, minimum: 0, maximum: 100000}}
        - {$ref: '#/components/parameters/show_hidden'}
      responses:
        '200':
          description: Success.
          content: {application/json: {schema: {$ref: '#/components/schemas/AgentListing'}}}
        <<: *common_errors

  /api/v1/context:
    post:
      operationId: writeContext
      summary: Write the content, abstract and overview of a directory. An error lists the result of each file.
      <<: *needs_write
      requestBody:
        required: true
        content:
          application/json:
            schema:
              type: object
              additionalProperties: false
              required: [path]
              properties:
                path: {type: string, minLength: 1}
                content: {type: string}
                content_name: {type: string, minLength: 1}
                abstract: {type: string}
                overview: {type: string}
      responses:
        '200':
          description: Success.
          content: {application/json: {schema: {$ref: '#/components/schemas/WrittenFiles'}}}
        '409': *error
        '507': *error
        <<: *common_errors

  /api/v1/grep:
    post:
      operationId: grep
      summary: Search for matching lines. With stream, the response has one JSON object per line and a summary.
      <<: *needs_read
      x-scan: true
      requestBody:
        required: true
        content:
          application/json:
            schema:
              type: object
              additionalProperties: false
              required: [path, pattern]
              properties:
                path: {type: string, minLength: 1}
                pattern: {type: string}
                recursive: {type: boolean}
                case_insensitive: {type: boolean}
                hidden:
                  type: boolean
                  description: Also search hidden files and directories. Abstracts and overviews are always searched.
                no_ignore: {type: boolean, description: Also search the paths that .gitignore and .ignore exclude.}
                stream: {type: boolean}
                limit: {type: integer, minimum: 0, maximum: 9223372036854775807}
                node_limit: {type: integer, minimum: 0, maximum: 9223372036854775807}
                level_limit: {type: integer, minimum: 0, maximum: 9223372036854775807}
                before_context: {type: integer, minimum: 0, maximum: 1000}
                after_context: {type: integer, minimum: 0, maximum: 1000}
                exclude_path: {type: string}
      responses:
        '200':
          description: Success.
          content:
            application/json: {schema: {$ref: '#/components/schemas/Matches'}}
            application/x-ndjson: {schema: {}}
        <<: *common_errors

  /api/v1/digest:
    post:
      operationId: digest
      summary: Compute the hash of a file.
      <<: *needs_read
      x-scan: true
      requestBody:
        required: true
        content:
          application/json:
            schema:
              type: object
              additionalProperties: false
              required: [path]
              properties:
                path: {type: string, minLength: 1}
                algorithm: {enum: [xxh3, md5]}
      responses:
        '200':
          description: Success.
          content: {application/json: {schema: {$ref: '#/components/schemas/Digest'}}}
        <<: *common_errors

  /api/v1/glob:
    get:
      operationId: glob
      summary: List the paths that match a pattern, one page at a time.
      <<: *needs_read
      x-scan: true
      parameters:
        - {$ref: '#/components/parameters/path'}
        - {name: pattern, in: query, required: true, schema: {type: string}}
        - {$ref: '#/components/parameters/show_hidden'}
        - {name: page_size, in: query, schema: {type: integer, minimum: 1, maximum: 9223372036854775807}}
        - {$ref: '#/components/parameters/level_limit'}
        - {name: continuation_token, in: query, required: false, schema: {type: string}}
      responses:
        '200':
          description: Success.
          content: {application/json: {schema: {$ref: '#/components/schemas/GlobPage'}}}
        <<: *common_errors

  /api/v1/tree:
    get:
      operationId: tree
      summary: List a directory recursively.
      <<: *needs_read
      x-scan: true
      parameters:
        - {$ref: '#/components/parameters/path'}
        - {$ref: '#/components/parameters/show_hidden'}
        - {name: node_limit, in: query, schema: {type: integer, minimum: 0, maximum: 9223372036854775807}}
        - {$ref: '#/components/parameters/level_limit'}
      responses:
        '200':
          description: Success.
          content: {application/json: {schema: {$ref: '#/components/schemas/Tree'}}}
        <<: *common_errors

  /api/v1/handles:
    get:
      operationId: listHandles
      summary: List the caller's open handles.
      <<: *needs_read
      responses:
        '200':
          description: Success.
          content: {application/json: {schema: {$ref: '#/components/schemas/Handles'}}}
        <<: *common_errors

  /api/v1/handles/open:
    post:
      operationId: openHandle
      summary: Open a file. The flags have the same values as in AGFS.
      <<: *needs_read
      parameters:
        - {$ref: '#/components/parameters/path'}
        - {name: flags, in: query, required: false, schema: {type: integer, minimum: 0, maximum: 123}}
        - {$ref: '#/components/parameters/open_mode'}
        - {$ref: '#/components/parameters/lease'}
      responses:
        '200':
          description: Success.
          content: {application/json: {schema: {$ref: '#/components/schemas/Handle'}}}
        '409': *error
        '410': *error
        '507': *error
        <<: *common_errors

  '/api/v1/handles/{id}':
    get:
      operationId: getHandle
      summary: Get the path, flags and lease of a handle.
      <<: *needs_read
      parameters:
        - {$ref: '#/components/parameters/id'}
      responses:
        '200':
          description: Success.
          content: {application/json: {schema: {$ref: '#/components/schemas/Handle'}}}
        '409': *error
        '410': *error
        '507': *error
        <<: *common_errors
    delete:
      operationId: closeHandle
      summary: Close a handle.
      <<: *needs_read
      parameters:
        - {$ref: '#/components/parameters/id'}
      responses:
        '200': *message
        '409': *error
        '410': *error
        '507': *error
        <<: *common_errors

  '/api/v1/handles/{id}/read':
    get:
      operationId: readHandle
      summary: Read at an offset or at the current position.
      <<: *needs_read
      parameters:
        - {$ref: '#/components/parameters/id'}
        - {name: size, in: query, required: false, schema: {type: integer, minimum: -1, maximum: 9223372036854775807}}
        - {$ref: '#/components/parameters/offset'}
      responses:
        '200':
          description: Success.
          content: {application/octet-stream: {schema: {}}}
          headers: {X-Bytes-Read: {required: true, schema: {type: string}}}
        '409': *error
        '410': *error
        '507': *error
        <<: *common_errors

  '/api/v1/handles/{id}/write':
    put:
      operationId: writeHandle
      summary: Write at an offset or at the current position.
      <<: *needs_write
      parameters:
        - {$ref: '#/components/parameters/id'}
        - {$ref: '#/components/parameters/offset'}
      requestBody: {content: {application/octet-stream: {schema: {}}}}
      responses:
        '200':
          description: Success.
          content: {application/json: {schema: {$ref: '#/components/schemas/Written'}}}
        '409': *error
        '410': *error
        '507': *error
        <<: *common_errors

  '/api/v1/handles/{id}/seek':
    post:
      operationId: seekHandle
      summary: Set the current position.
      <<: *needs_read
      parameters:
        - {$ref: '#/components/parameters/id'}
        - name: offset
          in: query
          required: false
          schema: {type: integer, minimum: -9223372036854775808, maximum: 9223372036854775807}
        - {name: whence, in: query, required: false, schema: {type: integer, minimum: 0, maximum: 2}}
      responses:
        '200':
          description: Success.
          content: {application/json: {schema: {$ref: '#/components/schemas/Position'}}}
        '409': *error
        '410': *error
        '507': *error
        <<: *common_errors

  '/api/v1/handles/{id}/sync':
    post:
      operationId: syncHandle
      summary: Flush the file to stable storage, regardless of the mount's durability setting.
      <<: *needs_read
      parameters:
        - {$ref: '#/components/parameters/id'}
      responses:
        '200': *message
        '409': *error
        '410': *error
        '501': *error
        '507': *error
        <<: *common_errors

  '/api/v1/handles/{id}/stat':
    get:
      operationId: statHandle
      summary: Get the metadata of the open file.
      <<: *needs_read
      parameters:
        - {$ref: '#/components/parameters/id'}
      responses:
        '200':
          description: Success.
          content: {application/json: {schema: {$ref: '#/components/schemas/FileInfo'}}}
        '409': *error
        '410': *error
        '507': *error
        <<: *common_errors

  '/api/v1/handles/{id}/stream':
    get:
      operationId: streamHandle
      summary: Read from the current position to the end of the file.
      <<: *needs_read
      parameters:
        - {$ref: '#/components/parameters/id'}
      responses:
        '200':
          description: Success.
          content: {application/octet-stream: {schema: {}}}
        '409': *error
        '410': *error
        '507': *error
        <<: *common_errors

  '/api/v1/handles/{id}/truncate':
    post:
      operationId: truncateHandle
      summary: Shrink the open file, or extend it with zeros.
      <<: *needs_write
      parameters:
        - {$ref: '#/components/parameters/id'}
        - {name: size, in: query, required: true, schema: {type: integer, minimum: 0}}
      responses:
        '200': *message
        '409': *error
        '410': *error
        '507': *error
        <<: *common_errors

  '/api/v1/handles/{id}/renew':
    post:
      operationId: renewHandle
      summary: Renew the lease of a handle.
      <<: *needs_read
      parameters:
        - {$ref: '#/components/parameters/id'}
        - {$ref: '#/components/parameters/lease'}
      responses:
        '200':
          description: Success.
          content: {application/json: {schema: {$ref: '#/components/schemas/Handle'}}}
        '409': *error
        '410': *error
        '507': *error
        <<: *common_errors

  /api/v1/mounts:
    get:
      operationId: listMounts
      summary: List the mounts.
      <<: *needs_admin
      responses:
        '200':
          description: Success.
          content: {application/json: {schema: {$ref: '#/components/schemas/Mounts'}}}
        <<: *common_errors

  /api/v1/mount:
    post:
      operationId: mount
      summary: Mount a backend.
      <<: *needs_admin
      requestBody:
        required: true
        content:
          application/json:
            schema:
              type: object
              additionalProperties: false
              required: [fstype, path]
              properties:
                fstype: {type: string}
                path: {type: string, minLength: 1}
                config: {type: [object, 'null']}
      responses:
        '200': *message
        '409': *error
        '507': *error
        <<: *common_errors

  /api/v1/unmount:
    post:
      operationId: unmount
      summary: Remove a mount.
      <<: *needs_admin
      requestBody:
        required: true
        content:
          application/json:
            schema:
              type: object
              additionalProperties: false
              required: [path]
              properties:
                path: {type: string, minLength: 1}
      responses:
        '200': *message
        <<: *common_errors

  /api/v1/plugins:
    get:
      operationId: listPlugins
      summary: List the backend types in this build.
      <<: *needs_admin
      responses:
        '200':
          description: Success.
          content: {application/json: {schema: {$ref: '#/components/schemas/Plugins'}}}
        <<: *common_errors

  /api/v1/plugins/load:
    post:
      operationId: loadPlugin
      summary: Not supported. Backends are built in.
      <<: *needs_admin
      requestBody:
        required: true
        content:
          application/json:
            schema:
              type: object
              additionalProperties: false
              required: [library_path]
              properties:
                library_path: {type: string}
      responses:
        '200': *message
        '501': *error
        <<: *common_errors

  /api/v1/plugins/unload:
    post:
      operationId: unloadPlugin
      summary: Not supported. Backends are built in.
      <<: *needs_admin
      requestBody:
        required: true
        content:
          application/json:
            schema:
              type: object
              additionalProperties: false
              required: [library_path]
              properties:
                library_path: {type: string}
      responses:
        '200': *message
        '501': *error
        <<: *common_errors

  /health:
    get:
      operationId: health
      summary: Report the health of the server and of each mount, provider and disk.
      <<: *public
      responses:
        '200':
          description: Success.
          content: {application/json: {schema: {$ref: '#/components/schemas/Health'}}}
        <<: *common_errors

  /ready:
    get:
      operationId: ready
      summary: Report readiness. Returns 503 if no mount can be served, and once shutdown has begun.
      <<: *public
      responses:
        '200':
          description: Success.
          content: {application/json: {schema: {$ref: '#/components/schemas/Ready'}}}
        <<: *common_errors

  /metrics:
    get:
      operationId: metrics
      summary: Get all metrics in the Prometheus text format.
      <<: *needs_metrics
      responses:
        '200':
          description: Success.
          content: {text/plain: {schema: {type: string}}}
        <<: *common_errors

  /api/v1/health:
    get:
      operationId: healthV1
      summary: Report the health of the server and of each mount, provider and disk.
      <<: *public
      responses:
        '200':
          description: Success.
          content: {application/json: {schema: {$ref: '#/components/schemas/Health'}}}
        <<: *common_errors

  /api/v1/ready:
    get:
      operationId: readyV1
      summary: Report readiness. Returns 503 if no mount can be served, and once shutdown has begun.
      <<: *public
      responses:
        '200':
          description: Success.
          content: {application/json: {schema: {$ref: '#/components/schemas/Ready'}}}
        <<: *common_errors

  /api/v1/metrics:
    get:
      operationId: metricsV1
      summary: Get all metrics in the Prometheus text format.
      <<: *needs_metrics
      responses:
        '200':
          description: Success.
          content: {text/plain: {schema: {type: string}}}
        <<: *common_errors

  /:
    get:
      operationId: serviceInfo
      summary: Identify the service. If Accept starts with text/html, get the web console instead.
      <<: *public
      responses:
        '200':
          description: Success.
          content:
            application/json: {schema: {$ref: '#/components/schemas/ServiceInfo'}}
            text/html: {schema: {}}
            text/plain: {schema: {}}
        <<: *common_errors

  /console/{name}:
    get:
      operationId: consoleFile
      summary: Get a static file of the web console.
      <<: *public
      parameters:
        - {name: name, in: path, required: true, schema: {type: string}}
      responses:
        '200':
          description: Success.
          content: {text/html: {}, text/css: {}, text/javascript: {}, image/svg+xml: {}}
        <<: *common_errors

  /api/v1/whoami:
    get:
      operationId: whoami
      summary: Get the caller's root, account and scopes.
      <<: *needs_token
      responses:
        '200':
          description: Success.
          content: {application/json: {schema: {$ref: '#/components/schemas/Caller'}}}
        <<: *common_errors

  /api/v1:
    get:
      operationId: serviceInfoV1
      summary: Identify the service.
      <<: *public
      responses:
        '200':
          description: Success.
          content: {application/json: {schema: {$ref: '#/components/schemas/ServiceInfo'}}}
        <<: *common_errors

  /api/v1/capabilities:
    get:
      operationId: capabilities
      summary: List the features of this server.
      <<: *needs_token
      responses:
        '200':
          description: Success.
          content: {application/json: {schema: {$ref: '#/components/schemas/Capabilities'}}}
        <<: *common_errors

  /api/v1/status:
    get:
      operationId: status
      summary: Get the totals from which rates, hit ratio and latency are computed, and the usage of each cache tier.
      <<: *needs_metrics
      responses:
        '200':
          description: Success.
          content: {application/json: {schema: {$ref: '#/components/schemas/Status'}}}
        <<: *common_errors

  /api/v1/cache/stats:
    get:
      operationId: cacheStats
      summary: Get the cache statistics and the provider's metrics.
      <<: *needs_metrics
      responses:
        '200':
          description: Success.
          content: {application/json: {schema: {$ref: '#/components/schemas/CacheStats'}}}
        <<: *common_errors

  /api/v1/cache/invalidate:
    post:
      operationId: invalidateCache
      summary: Invalidate the cached entries at and below a path, and queue the path for the backups.
      <<: *needs_admin
      requestBody:
        required: true
        content:
          application/json:
            schema:
              type: object
              additionalProperties: false
              required: [path]
              properties:
                path: {type: string, minLength: 1}
      responses:
        '200':
          description: The entries are invalid.
          content:
            application/json:
              schema: {$ref: '#/components/schemas/Invalidation'}
        '501': *error
        <<: *common_errors

  /api/v1/cache/top:
    get:
      operationId: listHotKeys
      summary: List the most frequently read entries at and below a path. Counts are estimates.
      <<: *needs_admin
      parameters:
        - {$ref: '#/components/parameters/path'}
        - {name: limit, in: query, required: false, schema: {type: integer, minimum: 1, maximum: 10000}}
      responses:
        '200':
          description: Success.
          content: {application/json: {schema: {$ref: '#/components/schemas/HotKeys'}}}
        '501': *error
        <<: *common_errors

  /api/v1/cache/warm:
    post:
      operationId: warmCache
      summary: Load the most frequently read entries at and below a path, or all of them, into the cache.
      <<: *needs_admin
      x-scan: true
      requestBody:
        required: true
        content:
          application/json:
            schema:
              type: object
              additionalProperties: false
              required: [path]
              properties:
                path: {type: string, minLength: 1}
                load:
                  type: string
                  enum: [hot_keys, subtree, listings, check]
                  description: >-
                    The default is `hot_keys`. `subtree` loads all listings and files. `listings` only counts the
                    files. `check` also counts those that are not cached; use it after the last step of `subtree`.
                    These three work in short steps; repeat the request until `next_token` is empty.
                token: {type: string, minLength: 1, description: The `next_token` of the previous step.}
      responses:
        '200':
          description: Success.
          content: {application/json: {schema: {$ref: '#/components/schemas/WarmReport'}}}
        '501': *error
        <<: *common_errors

  /api/v1/cache/off:
    post:
      operationId: turnCacheOff
      summary: Turn the cache off and read from the backends.
      <<: *needs_admin
      responses:
        '200': *message
        '501': *error
        <<: *common_errors

  /api/v1/cache/on:
    post:
      operationId: turnCacheOn
      summary: Turn the cache on again.
      <<: *needs_admin
      responses:
        '200': *message
        '501': *error
        <<: *common_errors

  /api/v1/cache/flush:
    post:
      operationId: flushCache
      summary: Invalidate all cached entries of the mounted trees, in every process that uses them.
      <<: *needs_admin
      responses:
        '200': *message
        '501': *error
        <<: *common_errors

  /api/v1/cache/verify:
    post:
      operationId: verifyCache
      summary: Compare the cached entries at and below a path with the backends, and invalidate those that differ.
      <<: *needs_admin
      x-scan: true
      requestBody:
        required: true
        content:
          application/json:
            schema:
              type: object
              additionalProperties: false
              required: [path]
              properties:
                path: {type: string, minLength: 1}
                token:
                  type: string
                  description: Makes it work in short steps. Empty at first, and then the `next_token` of the previous step.
      responses:
        '200':
          description: Success.
          content: {application/json: {schema: {$ref: '#/components/schemas/VerifyReport'}}}
        '501': *error
        <<: *common_errors

  /api/v1/cache/purge:
    post:
      operationId: purgeAccount
      summary: Erase an account's cached data from all tiers. After a timeout, repeat the request.
      <<: *needs_admin
      requestBody:
        required: true
        content:
          application/json:
            schema:
              type: object
              additionalProperties: false
              required: [account]
              properties:
                account: {type: string, minLength: 1}
      responses:
        '200':
          description: Success.
          content: {application/json: {schema: {$ref: '#/components/schemas/Purged'}}}
        '501': *error
        <<: *common_errors

  /api/v1/disks:
    get:
      operationId: listDisks
      summary: List the local disks of the cache.
      <<: *needs_admin
      responses:
        '200':
          description: Success.
          content: {application/json: {schema: {$ref: '#/components/schemas/Disks'}}}
        '501': *error
        <<: *common_errors

  /api/v1/disks/drain:
    post:
      operationId: drainDisk
      summary: Take a cache disk out of service, so that it can be unmounted.
      <<: *needs_admin
      requestBody:
        required: true
        content:
          application/json:
            schema:
              type: object
              additionalProperties: false
              required: [directory]
              properties:
                directory: {type: string, minLength: 1}
                grace_ms: {type: integer, minimum: 0, maximum: 3600000}
      responses:
        '200':
          description: The disk can be unmounted.
          content: {application/json: {schema: {$ref: '#/components/schemas/DrainedDisk'}}}
        '202':
          description: The drain continues. Repeat the request to wait for it.
          content: {application/json: {schema: {$ref: '#/components/schemas/DrainedDisk'}}}
        '501': *error
        <<: *common_errors

  /api/v1/disks/attach:
    post:
      operationId: attachDisk
      summary: Test a cache disk that is out of service, discard its objects, and use it.
      <<: *needs_admin
      requestBody:
        required: true
        content:
          application/json:
            schema:
              type: object
              additionalProperties: false
              required: [directory]
              properties:
                directory: {type: string, minLength: 1}
      responses:
        '200':
          description: Success.
          content: {application/json: {schema: {$ref: '#/components/schemas/Disk'}}}
        '501': *error
        <<: *common_errors

  /api/v1/version:
    get:
      operationId: version
      summary: Get the server version.
      <<: *needs_token
      responses:
        '200':
          description: Success.
          content: {application/json: {schema: {$ref: '#/components/schemas/Version'}}}
        <<: *common_errors

  /openapi.json:
    get:
      operationId: openapi
      summary: Get this document.
      <<: *needs_token
      responses:
        '200':
          description: Success.
          content: {application/json: {schema: {$ref: '#/components/schemas/OpenApi'}}}
        <<: *common_errors

  /api/v1/openapi.json:
    get:
      operationId: openapiV1
      summary: Get this document.
      <<: *needs_token
      responses:
        '200':
          description: Success.
          content: {application/json: {schema: {$ref: '#/components/schemas/OpenApi'}}}
        <<: *common_errors

components:
  # Objects are closed. A field NAME_b64 appears if NAME is not valid UTF-8, and holds its exact bytes in base64.
  schemas:
    Error:
      type: object
      additionalProperties: false
      required: [error, kind]
      properties:
        error: {type: string}
        kind: {type: string}
        effect: {$ref: '#/components/schemas/Effect'}
        files: {type: array, items: {$ref: '#/components/schemas/WrittenFile'}}
    Effect:
      description: What the failed request has changed. Absent if it has changed nothing.
      type: string
      enum: [partial, unknown, complete]
    WrittenFile:
      type: object
      additionalProperties: false
      required: [path]
      properties:
        path: {type: string}
        path_b64: {type: string}
        bytes: {type: integer, minimum: 0}
        error: {type: string}
        kind: {type: string}
        effect: {$ref: '#/components/schemas/Effect'}
    WrittenFiles:
      type: object
      additionalProperties: false
      required: [files]
      properties:
        files: {type: array, items: {$ref: '#/components/schemas/WrittenFile'}}
    ReadFiles:
      type: object
      additionalProperties: false
      required: [files]
      properties:
        files:
          type: array
          items:
            type: object
            additionalProperties: false
            required: [path]
            properties:
              path: {type: string}
              path_b64: {type: string}
              data: {type: string}
              data_b64: {type: string}
              error: {type: string}
              kind: {type: string}
    StatFiles:
      type: object
      additionalProperties: false
      required: [files]
      properties:
        files:
          type: array
          items:
            type: object
            additionalProperties: false
            required: [path]
            properties:
              path: {type: string}
              path_b64: {type: string}
              info: {$ref: '#/components/schemas/FileInfo'}
              error: {type: string}
              kind: {type: string}
    Skipped:
      description: The first 1,000 paths that a walk skipped for lack of permission. Absent if there are none.
      type: array
      items:
        type: object
        additionalProperties: false
        required: [path]
        properties:
          path: {type: string}
          path_b64: {type: string}
    AgentListing:
      type: object
      additionalProperties: false
      required: [entries, count, truncated]
      properties:
        truncated: {type: boolean}
        skipped: {$ref: '#/components/schemas/Skipped'}
        skipped_count: {type: integer, minimum: 1}
        count: {type: integer, minimum: 0}
        entries:
          type: array
          items:
            type: object
            additionalProperties: false
            required: [path, rel_path, info]
            properties:
              path: {type: string}
              path_b64: {type: string}
              rel_path: {type: string}
              rel_path_b64: {type: string}
              info: {$ref: '#/components/schemas/FileInfo'}
              abstract: {type: string}
              abstract_b64: {type: string}
              abstract_truncated: {const: true}
              abstract_error: {type: string}
    Message:
      type: object
      additionalProperties: false
      required: [message]
      properties:
        message: {type: string}
    Invalidation:
      type: object
      additionalProperties: false
      required: [message, is_missing]
      properties:
        message: {type: string}
        is_missing: {type: boolean, description: The storage has nothing at this path.}
    HotKeys:
      type: object
      additionalProperties: false
      required: [keys, more]
      properties:
        more: {type: boolean}
        keys:
          type: array
          items:
            type: object
            additionalProperties: false
            required: [path, kind, reads]
            properties:
              path: {type: string}
              path_b64: {type: string}
              kind: {type: string, enum: [file, listing]}
              reads: {type: integer, minimum: 0}
    Disk:
      type: object
      additionalProperties: false
      required: [directory, state, reason, objects, used_bytes, capacity_bytes]
      properties:
        directory: {type: string}
        state: {type: string, enum: [serving, suspended, draining, drained, fenced, absent]}
        reason: {type: string}
        objects: {type: integer, minimum: 0}
        used_bytes: {type: integer, minimum: 0}
        capacity_bytes: {type: integer, minimum: 0}
    Disks:
      type: object
      additionalProperties: false
      required: [disks]
      properties:
        disks: {type: array, items: {$ref: '#/components/schemas/Disk'}}
    DrainedDisk:
      type: object
      additionalProperties: false
      required: [can_unmount, disk]
      properties:
        can_unmount: {type: boolean}
        disk: {$ref: '#/components/schemas/Disk'}
    VerifyReport:
      type: object
      additionalProperties: false
      required: [scanned_paths, objects, unreadable, mismatches, mismatched_paths, next_token]
      properties:
        scanned_paths: {type: integer, minimum: 0}
        objects: {type: integer, minimum: 0}
        unreadable: {type: integer, minimum: 0}
        mismatches: {type: integer, minimum: 0}
        mismatched_paths: {type: array, items: {type: string}}
        next_token: {type: string, description: Empty after the last step.}
    Purged:
      type: object
      additionalProperties: false
      required: [erased]
      properties:
        erased: {type: integer, minimum: 0}
    Histogram:
      description: Bucket i counts the latencies below 2^(i + 7) ns that no earlier bucket counts.
      type: object
      additionalProperties: false
      required: [count, sum_ns, buckets]
      properties:
        count: {type: integer, minimum: 0}
        sum_ns: {type: integer, minimum: 0}
        buckets: {type: array, items: {type: integer, minimum: 0}}
    Component:
      type: object
      additionalProperties: false
      required: [kind, name, type, state, reason, hint, since]
      properties:
        kind: {enum: [mount, provider, disk, backup]}
        name: {type: string}
        type: {type: string}
        state: {enum: [ok, degraded, down]}
        reason: {type: string}
        hint: {type: string}
        since: {type: string, format: date-time}
        coordination: {enum: [host, redis, revalidate], description: Only for a cached mount.}
        writes_failing: {enum: [true], description: Only for a mount or cache disk that cannot be written.}
        pending: {type: integer, description: Only for a backup. Changed paths that are not copied yet.}
        lag_seconds: {type: number, description: Only for a backup. Age of the oldest pending change.}
        errors: {type: integer, description: Only for a backup. Failures since the start.}
    Problems:
      description: The components that have failed or are slow, as of their last probe.
      type: array
      items:
        type: object
        additionalProperties: false
        required: [subject, reason, hint]
        properties:
          subject: {type: string}
          reason: {type: string}
          hint: {type: string}
    S3Requests:
      description: The HTTP requests of one mount to its store. A retry counts as another request.
      type: object
      additionalProperties: false
      required: [kinds, errors, sent_bytes, received_bytes]
      properties:
        kinds:
          type: object
          additionalProperties: false
          patternProperties:
            '^(list|get|head|put|copy|delete|other)$':
              type: object
              additionalProperties: false
              required: [requests, latency]
              properties:
                requests: {type: integer, minimum: 0}
                latency: {$ref: '#/components/schemas/Histogram'}
        errors: {type: integer, minimum: 0}
        sent_bytes: {type: integer, minimum: 0}
        received_bytes: {type: integer, minimum: 0}
    Status:
      description: Totals since the start. They can decrease after an unmount.
      type: object
      additionalProperties: false
      required: [version, uptime_ms, requests, cache, backend, s3, locks, components, problems, tiers]
      properties:
        version: {type: string}
        uptime_ms: {type: integer, minimum: 0}
        requests:
          description: The calls to all mounts, and the latency of the HTTP requests that read or write files.
          type: object
          additionalProperties: false
          required: [total, errors, latency]
          properties:
            total: {type: integer, minimum: 0}
            errors: {type: integer, minimum: 0, description: The lookup of a missing file is no error.}
            latency: {$ref: '#/components/schemas/Histogram'}
        cache:
          type: object
          additionalProperties: false
          required: [configured, 'on', provider, availability, coordination, hits, misses]
          properties:
            configured: {type: boolean}
            'on': {type: boolean}
            provider: {type: string}
            availability: {type: string}
            saved_reads: {type: integer, minimum: 0, description: Hits without the first read of a prefetched entry.}
            saved_bytes: {type: integer, minimum: 0, description: File content that the storage did not have to send.}
            provider_hits: {type: integer, description: Keys that a remote provider has returned.}
            provider_misses: {type: integer, description: Keys that a remote provider did not have.}
            coordination: {$ref: '#/components/schemas/Coordination'}
            hits: {type: integer, minimum: 0}
            misses: {type: integer, minimum: 0}
        backend:
          description: The calls that reached a backend, and the latency of the reads and listings of cache misses.
          type: object
          additionalProperties: false
          required: [requests, latency]
          properties:
            requests: {type: integer, minimum: 0}
            latency: {$ref: '#/components/schemas/Histogram'}
        s3:
          type: object
          additionalProperties: false
          patternProperties: {'^/': {$ref: '#/components/schemas/S3Requests'}}
        locks:
          description: The waits for path locks that another owner held.
          type: object
          additionalProperties: false
          required: [waits, wait_ns, waiting, refused]
          properties:
            waits: {type: integer, minimum: 0, description: Waits that have ended.}
            wait_ns: {type: integer, minimum: 0, description: Their total duration.}
            waiting: {type: integer, minimum: 0, description: Callers that wait now.}
            refused: {type: integer, minimum: 0, description: Requests that did not get their lock.}
        components: {type: array, items: {$ref: '#/components/schemas/Component'}}
        problems: {$ref: '#/components/schemas/Problems'}
        tiers:
          type: array
          items:
            type: object
            additionalProperties: false
            required: [kind, name, state, objects, used_bytes, capacity_bytes]
            properties:
              kind: {type: string, enum: [near, memory, disk]}
              name: {type: string}
              state: {type: string}
              objects: {type: integer, minimum: 0}
              cached_bytes: {type: integer, minimum: 0, description: Only in memory. The size of the objects.}
              used_bytes: {type: integer, minimum: 0}
              capacity_bytes: {type: integer, minimum: 0}
    WarmReport:
      type: object
      additionalProperties: false
      required: [keys, cached, read, bytes, not_found, failed, missing, skipped, next_token]
      properties:
        keys: {type: integer, minimum: 0}
        cached: {type: integer, minimum: 0}
        read: {type: integer, minimum: 0}
        bytes: {type: integer, minimum: 0}
        not_found: {type: integer, minimum: 0}
        failed: {type: integer, minimum: 0}
        missing: {type: integer, minimum: 0, description: Entries that the cache lacks after `hot_keys` or `check`.}
        skipped: {type: integer, minimum: 0, description: Files that are too large for the cache or excluded from it.}
        next_token: {type: string}
    FileInfo:
      type: object
      additionalProperties: false
      required: [name, size, mode, modTime, isDir, meta]
      properties:
        name: {type: string}
        name_b64: {type: string}
        size: {type: integer, minimum: 0}
        mode: {type: integer, minimum: 0, maximum: 4095}
        modTime: {type: string, format: date-time}
        isDir: {type: boolean}
        meta:
          type: object
          additionalProperties: false
          required: [Name, Type, Content]
          properties:
            Name: {type: string}
            Type: {enum: [file, directory, other]}
            Content: {type: object, additionalProperties: false}
    Listing:
      type: object
      additionalProperties: false
      required: [files]
      properties:
        files: {type: array, items: {$ref: '#/components/schemas/FileInfo'}}
        next_token: {type: [string, 'null'], description: Only with page_size; null on the last page.}
    Line:
      type: object
      additionalProperties: false
      required: [line, content]
      properties:
        line: {type: integer, minimum: 1}
        content: {type: string}
    Match:
      type: object
      additionalProperties: false
      required: [file, line, content]
      properties:
        file: {type: string}
        file_b64: {type: string}
        line: {type: integer, minimum: 1}
        content: {type: string}
        metadata:
          type: object
          additionalProperties: false
          required: [before, after]
          properties:
            before: {type: array, items: {$ref: '#/components/schemas/Line'}}
            after: {type: array, items: {$ref: '#/components/schemas/Line'}}
    Matches:
      type: object
      additionalProperties: false
      required: [matches, count, truncated]
      properties:
        truncated: {type: boolean}
        skipped: {$ref: '#/components/schemas/Skipped'}
        skipped_count: {type: integer, minimum: 1}
        matches: {type: array, items: {$ref: '#/components/schemas/Match'}}
        count: {type: integer, minimum: 0}
    Digest:
      type: object
      additionalProperties: false
      required: [algorithm, path, digest]
      properties:
        algorithm: {enum: [xxh3, md5]}
        path: {type: string}
        path_b64: {type: string}
        digest: {type: string, pattern: '^[0-9a-f]+$'}
    GlobPage:
      type: object
      additionalProperties: false
      required: [entries, next_token, truncated]
      properties:
        truncated: {type: boolean}
        skipped: {$ref: '#/components/schemas/Skipped'}
        skipped_count: {type: integer, minimum: 1}
        next_token: {type: [string, 'null']}
        entries:
          type: array
          items:
            type: object
            additionalProperties: false
            required: [path, rel_path, name, is_dir]
            properties:
              path: {type: string}
              path_b64: {type: string}
              rel_path: {type: string}
              rel_path_b64: {type: string}
              name: {type: string}
              name_b64: {type: string}
              is_dir: {type: boolean}
    Tree:
      type: object
      additionalProperties: false
      required: [entries, count, truncated]
      properties:
        truncated: {type: boolean}
        skipped: {$ref: '#/components/schemas/Skipped'}
        skipped_count: {type: integer, minimum: 1}
        count: {type: integer, minimum: 0}
        entries:
          type: array
          items:
            type: object
            additionalProperties: false
            required: [path, rel_path, info]
            properties:
              path: {type: string}
              path_b64: {type: string}
              rel_path: {type: string}
              rel_path_b64: {type: string}
              info: {$ref: '#/components/schemas/FileInfo'}
    Handle:
      type: object
      additionalProperties: false
      required: [handle_id, path, flags, lease, expires_at]
      properties:
        handle_id: {type: integer, minimum: 1}
        path: {type: string}
        path_b64: {type: string}
        flags: {type: integer}
        lease: {type: integer, minimum: 1}
        expires_at: {type: string, format: date-time}
    Handles:
      type: object
      additionalProperties: false
      required: [handles, count, max]
      properties:
        handles: {type: array, items: {$ref: '#/components/schemas/Handle'}}
        count: {type: integer, minimum: 0}
        max: {type: integer, minimum: 1}
    Written:
      type: object
      additionalProperties: false
      required: [bytes_written, position]
      properties:
        bytes_written: {type: integer, minimum: 0}
        position: {type: integer, minimum: 0}
    Position:
      type: object
      additionalProperties: false
      required: [position]
      properties:
        position: {type: integer, minimum: 0}
    Mounts:
      type: object
      additionalProperties: false
      required: [mounts]
      properties:
        mounts:
          type: array
          items:
            type: object
            additionalProperties: false
            required: [path, pluginName, status, config]
            properties:
              path: {type: string}
              path_b64: {type: string}
              pluginName: {type: string}
              status: {enum: [mounted]}
              config:
                type: object
                additionalProperties: false
                required: [cache]
                properties:
                  cache: {type: boolean}
    Plugins:
      type: object
      additionalProperties: false
      required: [plugins]
      properties:
        plugins:
          type: array
          items:
            type: object
            additionalProperties: false
            required: [name, library_path, is_external, mounted_paths, config_params]
            properties:
              name: {type: string}
              library_path: {type: string}
              is_external: {type: boolean}
              mounted_paths:
                type: array
                items:
                  type: object
                  additionalProperties: false
                  required: [path, config]
                  properties:
                    path: {type: string}
                    config: {type: object, additionalProperties: false}
              config_params: {type: array, maxItems: 0}
    Health:
      type: object
      additionalProperties: false
      required: [status, version, gitCommit, buildTime, ready, degraded, mounts, problems, components, checked_ms_ago]
      properties:
        status: {enum: [healthy, degraded, unhealthy]}
        version: {type: string}
        gitCommit: {type: string}
        buildTime: {type: string}
        ready: {type: boolean}
        degraded: {type: boolean}
        mounts:
          type: object
          additionalProperties: false
          required: [total, pending, mounted, failed]
          properties:
            total: {type: integer, minimum: 0}
            pending: {type: integer, minimum: 0}
            mounted: {type: integer, minimum: 0}
            failed: {type: integer, minimum: 0}
        problems: {type: array, items: {type: string}}
        components:
          type: array
          description: Empty unless the caller has the metrics or admin scope.
          items: {$ref: '#/components/schemas/Component'}
        checked_ms_ago: {type: integer, minimum: -1}
    Ready:
      type: object
      additionalProperties: false
      required: [ready]
      properties:
        ready: {enum: [true]}
    Version:
      type: object
      additionalProperties: false
      required: [version, gitCommit, buildTime]
      properties:
        version: {type: string}
        gitCommit: {type: string}
        buildTime: {type: string}
    Caller:
      type: object
      additionalProperties: false
      required: [root, account, scopes]
      properties:
        root: {type: string}
        root_b64: {type: string}
        account: {type: string}
        scopes: {type: array, items: {enum: [read, write, admin, metrics]}}
    ServiceInfo:
      type: object
      additionalProperties: false
      required: [service, version, status]
      properties:
        service: {enum: [ragfs]}
        version: {type: string}
        status: {enum: [running]}
    Capabilities:
      type: object
      additionalProperties: false
      required: [version, features]
      properties:
        version: {type: string}
        features: {type: array, items: {type: string}}
    Coordination:
      description: How each cached mount learns of the mutations of other processes.
      type: object
      additionalProperties: false
      patternProperties:
        '^/':
          type: object
          additionalProperties: false
          required: [mode, reason, epoch_changes, gaps, polls, record_reads]
          properties:
            mode: {enum: [host, redis, revalidate]}
            reason: {type: string, description: Why every hit is revalidated. Empty if the server has no tokens.}
            epoch_changes: {type: integer, minimum: 0}
            gaps: {type: integer, minimum: 0}
            polls: {type: integer, minimum: 0}
            record_reads: {type: integer, minimum: 0}
            exclusive: {type: boolean, description: Whether old entries are checked after they were served.}
            floor_rises:
              type: object
              description: How often all entries came to need revalidation, by cause.
              additionalProperties: {type: integer, minimum: 0}
            upgrade_period_left_ms: {type: integer, minimum: 1, description: Absent outside an upgrade period.}
            check_advice: {type: string, description: Present if checks of unchanged files take most of the time.}
            scan_warning: {type: string, description: Why the last scan was incomplete. Absent if it was complete.}
    CacheStats:
      type: object
      additionalProperties: false
      required: [configured, 'on', provider, state, availability, coordination, hits, misses, hit_rate,
                 counters, mounts, latencies, inflight_active, retry_pending, provider_metrics]
      properties:
        mounts:
          type: object
          additionalProperties: false
          patternProperties:
            '^/':
              type: object
              additionalProperties: false
              patternProperties: {'^[a-z][a-z0-9_]*$': {type: integer, minimum: 0}}
        latencies:
          type: object
          additionalProperties: false
          patternProperties:
            '^[a-z]':
              type: object
              additionalProperties: false
              required: [samples, p50_ns, p99_ns]
              properties:
                samples: {type: integer, minimum: 0}
                p50_ns: {type: integer, minimum: 0}
                p99_ns: {type: integer, minimum: 0}
        inflight_active: {type: integer, minimum: 0}
        retry_pending: {type: integer, minimum: 0}
        availability: {enum: ['', 'off', active, down, closed]}
        problems: {$ref: '#/components/schemas/Problems'}
        coordination: {$ref: '#/components/schemas/Coordination'}
        configured: {type: boolean}
        'on': {type: boolean}
        provider: {type: string}
        state: {type: string}
        hits: {type: integer, minimum: 0}
        misses: {type: integer, minimum: 0}
        hit_rate: {type: number, minimum: 0, maximum: 1}
        counters:
          type: object
          additionalProperties: false
          patternProperties: {'^[a-z][a-z0-9_]*$': {type: integer, minimum: 0}}
        provider_metrics:
          type: object
          additionalProperties: false
          patternProperties: {'^[a-z][a-z0-9_]*': {type: number}}
    OpenApi:
      type: object
      additionalProperties: false
      required: [openapi, info, jsonSchemaDialect, paths, components]
      properties:
        openapi: {const: '3.1.0'}
        jsonSchemaDialect: {type: string}
        info: {type: object, additionalProperties: false, patternProperties: {'^[a-z]+$': {}}}
        paths: {type: object, additionalProperties: false, patternProperties: {'^/': {}}}
        components: {type: object, additionalProperties: false, patternProperties: {'^[a-zA-Z]+$': {}}}
  parameters:
    path:
      name: path
      in: query
      required: true
      description: Absolute path in the file system.
      schema: {type: string, minLength: 1}
    id:
      name: id
      in: path
      required: true
      description: Handle ID returned by POST /handles/open.
      schema: {type: integer, minimum: -9223372036854775808, maximum: 9223372036854775807}
    offset:
      name: offset
      in: query
      description: Offset of the first byte.
      schema: {type: integer, minimum: 0, maximum: 9223372036854775807}
    recursive:
      name: recursive
      in: query
      description: Include everything below the path.
      schema: {type: boolean}
    mode:
      name: mode
      in: query
      description: Permission bits in octal.
      schema: {type: string, pattern: '^0*[0-7]{1,4}$'}
    open_mode:
      name: mode
      in: query
      description: Permission bits of a new file. Octal with a leading 0, or decimal up to 511 as sent by pyagfs.
      schema: {type: string, pattern: '^(0*[0-7]{1,4}|[1-4]?[0-9]{1,2}|50[0-9])$'}
    append:
      name: append
      in: query
      description: Append to the file, creating it if it does not exist.
      schema: {type: boolean}
    If-Match:
      name: If-Match
      in: header
      description: Proceed only if the file has one of these entity tags. * matches any existing file.
      schema: {type: string}
    If-None-Match:
      name: If-None-Match
      in: header
      description: Proceed only if the file has none of these entity tags. * matches any existing file.
      schema: {type: string}
    Range:
      name: Range
      in: header
      description: A single byte range.
      schema: {type: string}
    If-Range:
      name: If-Range
      in: header
      description: Apply Range only if the file has this entity tag.
      schema: {type: string}
    lease:
      name: lease
      in: query
      description: Seconds for which the handle stays open without a request.
      schema: {type: integer, minimum: 1, maximum: 86400, default: 60}
    show_hidden:
      name: show_hidden
      in: query
      description: Include names that start with a dot.
      schema: {type: boolean}
    level_limit:
      name: level_limit
      in: query
      description: Maximum depth below the path.
      schema: {type: integer, minimum: 0, maximum: 9223372036854775807}
  responses:
    Error:
      description: The request failed.
      content: {application/json: {schema: {$ref: '#/components/schemas/Error'}}}
  securitySchemes: {bearer: {type: http, scheme: bearer}}
