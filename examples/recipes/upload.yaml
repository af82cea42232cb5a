format: "2.0"
name: upload
vars:
  bucket: https://plant-reports.s3.eu-central-1.amazonaws.com
  region: eu-central-1
nodes:
  days:
    type: DirectoryReader
    config: { directory_path: reports, pattern: "*.csv", watch: true }
  read:
    type: FileReader
    from: days
    into: content
    config: { file_path: "{{ file_path|safe }}" }
  upload:
    type: HTTPRequest
    from: read
    config:
      url: "{{ vars.bucket }}/hall-2/{{ file_name }}"
      method: PUT
      headers: { Content-Type: text/csv }
      body: "{{ content }}"
      timeout_s: 600
      auth:
        s3:
          access_key_id: env:AWS_ACCESS_KEY_ID
          secret_access_key: env:AWS_SECRET_ACCESS_KEY
          region: "{{ vars.region }}"
