format: "2.0"
name: reports
vars:
  database: sqlite:production.db
  every: 3600
nodes:
  clock:
    type: Timer
    config: { every: "{{ vars.every }}" }
  days:
    type: SQLDatabase
    from: clock
    config:
      connection_string: "{{ vars.database }}"
      read_only: true
      query: select distinct day from parts where day < (select max(day) from parts) order by day
  figures:
    type: SQLDatabase
    from: days
    config:
      connection_string: "{{ vars.database }}"
      read_only: true
      query: select line, sum(good) as good, sum(bad) as bad from parts where day = {{ day }} group by 1 order by 1
    into: rows
  write:
    type: CSVWriter
    from: figures
    config: { file_path: "reports/{{ day }}.csv", data: "{{ rows }}", keep_existing: true, create_directories: true }
