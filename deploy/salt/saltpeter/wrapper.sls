# Installs sp_wrapper, which runs Saltpeter's commands, and the execution module saltpeter. Pillar, all optional:
#   saltpeter:
#     wrapper:
#       path: /usr/local/bin/sp_wrapper
#       source: salt://saltpeter/files/sp_wrapper-linux-{arch}   # or https://...; {arch} is amd64, arm64 or cpuarch
#       source_hash: ...                                         # for an https source: a hash, or the URL of a list
#       version: 1.2.3                                           # only replaces {version} in source
#       user: root
#       group: root
{%- set conf = salt['pillar.get']('saltpeter:wrapper', {}) or {} %}
{%- set path = conf.get('path', '/usr/local/bin/sp_wrapper') %}
{%- set arches = {'x86_64': 'amd64', 'amd64': 'amd64', 'aarch64': 'arm64', 'arm64': 'arm64'} %}
{%- set arch = arches.get(grains.get('osarch')) or arches.get(grains.get('cpuarch')) %}
{%- set arch = arch or (conf.get('source') and grains.get('cpuarch')) %}
{%- set source = conf.get('source', 'salt://saltpeter/files/sp_wrapper-linux-{arch}') %}

{%- if not arch or grains.get('kernel') != 'Linux' %}

sp_wrapper:
  test.fail_without_changes:
    - name: >-
        there is no sp_wrapper for {{ grains.get('kernel') }} on {{ grains.get('cpuarch') }}
        (Linux only; except on amd64 and arm64, build it and set the pillar saltpeter:wrapper:source)

{%- else %}
{%- set directory = salt['file.dirname'](path) %}

sp_wrapper directory:
  file.directory:
    - name: {{ directory | tojson }}
    - makedirs: True
    - mode: '0755'
    - creates: {{ directory | tojson }}

sp_wrapper:
  file.managed:
    - name: {{ path | tojson }}
    - source: {{ source | replace('{arch}', arch) | replace('{version}', conf.get('version', '') | string) | tojson }}
    {%- if conf.get('source_hash') %}
    - source_hash: {{ conf.source_hash | tojson }}
    {%- endif %}
    - user: {{ conf.get('user', 'root') | tojson }}
    - group: {{ conf.get('group', 'root') | tojson }}
    - mode: '0755'
    # Keeps the working wrapper if the new file is damaged, for another architecture, or on a noexec file system.
    # Salt doesn't quote the file's name for this check.
    {%- if directory | quote == directory %}
    - tmp_dir: {{ directory | tojson }}
    - check_cmd: sh -c '"$0" version | grep .'
    {%- endif %}
    - require:
      - file: sp_wrapper directory

sp_wrapper works:
  cmd.run:
    - name: {{ (path | quote ~ ' version') | tojson }}
    - onchanges:
      - file: sp_wrapper

# A highstate syncs modules automatically, but state.apply of one file doesn't.
saltpeter module:
  saltutil.sync_modules: []

{%- endif %}
