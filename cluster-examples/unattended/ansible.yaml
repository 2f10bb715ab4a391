# Creates a cluster from the inventory group "selvage", or adds the hosts that are missing. The first host bootstraps it.
#   ansible-playbook -i inventory ansible.yaml -e selvage_package=/path/to/selvage.deb
# Optional host variables: selvage_name, selvage_address. For unencrypted tunnels, add -e selvage_encrypt=false.
- name: Set up a Selvage cluster
  hosts: selvage
  become: true
  gather_subset: [min]
  any_errors_fatal: true
  vars:
    founder: "{{ groups['selvage'][0] }}"
    node_name: "{{ selvage_name | default(ansible_facts['hostname']) }}"
    node_options: >-
      --if-needed --json --name {{ node_name | quote }}
      {{ '--address ' ~ selvage_address | quote if selvage_address is defined else '' }}
  tasks:
    - name: Copy the package
      ansible.builtin.copy:
        src: "{{ selvage_package }}"
        dest: /var/cache/selvage.deb
        mode: "0644"

    - name: Install the package
      ansible.builtin.apt:
        deb: /var/cache/selvage.deb

    - name: Bootstrap the cluster
      when: inventory_hostname == founder
      block:
        - name: Create the cluster
          ansible.builtin.command: >-
            selvage cluster init {{ node_options }}
            {{ '--encrypt' if selvage_encrypt | default(true) | bool else '--no-encrypt' }}
          register: init
          changed_when: init.rc == 0 and (init.stdout | from_json).changed

        - name: Start the first node
          ansible.builtin.systemd: { name: selvage, enabled: true, state: started }

    - name: List the members
      ansible.builtin.command: selvage cluster list --json
      delegate_to: "{{ founder }}"
      run_once: true
      register: members
      until: members.rc == 0 and members.stdout | from_json | length > 0
      retries: 30
      delay: 2
      changed_when: false

    - name: Add a new host
      when: node_name not in members.stdout | from_json | map(attribute='name')
      block:
        - name: Create a join token
          ansible.builtin.command: selvage cluster token --ttl 10m
          delegate_to: "{{ founder }}"
          register: token
          changed_when: true
          no_log: true

        # A file, because Ansible logs a command's arguments and standard input.
        - name: Copy the token
          ansible.builtin.copy:
            content: "{{ token.stdout }}"
            dest: /run/selvage-join-token
            mode: "0600"
          no_log: true

        - name: Join the cluster
          ansible.builtin.command: selvage cluster join --token-file /run/selvage-join-token --retry 2m {{ node_options }}
          register: join
          changed_when: join.rc == 0 and (join.stdout | from_json).changed
      always:
        - name: Delete the token file
          ansible.builtin.file: { path: /run/selvage-join-token, state: absent }

    - name: Start the node
      ansible.builtin.systemd: { name: selvage, enabled: true, state: started }

    - name: Wait until the first node reports this node as up
      ansible.builtin.command: selvage get node {{ node_name | quote }} --json
      delegate_to: "{{ founder }}"
      register: node
      until: node.rc == 0 and (node.stdout | from_json)[0].status == 'up'
      retries: 30
      delay: 2
      changed_when: false
