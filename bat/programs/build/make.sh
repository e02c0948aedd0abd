#!/bin/sh
# Makes NAME.tar and NAME.docker.tar in /out from the unpacked packages around it. An image holds
# only the named files and the libraries that they link.
set -eu
umask 022
postgresql=/usr/lib/postgresql/15
java=/usr/lib/jvm/java-17-openjdk-amd64
# Without /proc, the shell cannot run its applets and the dynamic linker cannot expand $ORIGIN.
mkdir /applets
/bin/busybox --install -s /applets
export PATH=/applets
export LD_LIBRARY_PATH=$java/lib:$java/lib/server

# copy PATH...: copies files or directories, and follows links.
copy() {
	for path; do
		mkdir -p "$root$(dirname "$path")"
		cp -RL "$path" "$root$(dirname "$path")/"
	done
}

# programs PATH...: copies programs or libraries with all that they link.
programs() {
	for program; do
		copy "$program"
		libraries=$(/lib64/ld-linux-x86-64.so.2 --list "$program")
		for library in $(echo "$libraries" | awk '$3 ~ /^\// {print $3}'); do
			[ -e "$root$library" ] || copy "$library"
		done
	done
}

# begin NAME USER ID DIRECTORY...: starts an image, with a user who owns the directories.
begin() {
	name=$1 user=$2 id=$3 root=/images/$1
	shift 3
	for directory in etc proc sys dev run tmp var root usr/bin usr/sbin usr/lib usr/lib64 usr/local/bin; do
		mkdir -p "$root/$directory"
	done
	for directory in bin sbin lib lib64; do
		ln -s "usr/$directory" "$root/$directory"
	done
	ln -s /run "$root/var/run"
	chmod 1777 "$root/tmp"
	printf '%s\n' root:x:0:0::/root:/bin/sh "$user:x:$id:$id::/:/bin/sh" nobody:x:65534:65534::/:/bin/sh >"$root/etc/passwd"
	printf '%s\n' root:x:0: "$user:x:$id:" nogroup:x:65534: >"$root/etc/group"
	for directory; do
		mkdir -p "$root$directory"
		chown "$id:$id" "$root$directory"
	done
	copy /bin/busybox /lib64/ld-linux-x86-64.so.2
	programs /usr/bin/setpriv
	for applet in $(/bin/busybox --list); do
		[ -e "$root/bin/$applet" ] || ln -s busybox "$root/bin/$applet"
	done
	cp "/build/$name.sh" "$root/usr/local/bin/start"
	chmod 755 "$root/usr/local/bin/start"
}

# finish [CONFIG]: writes both formats. CONFIG is further members of the image's configuration.
finish() {
	tar -C "$root" --numeric-owner -cf "/out/$name.tar" .
	mkdir "$root.docker"
	cd "$root.docker"
	ln "/out/$name.tar" layer.tar
	cat >config.json <<-END
		{"architecture": "amd64", "os": "linux",
		"config": {${1:+$1,} "Cmd": ["/usr/local/bin/start"], "Env": ["PATH=/usr/local/bin:/usr/sbin:/usr/bin"]},
		"rootfs": {"type": "layers", "diff_ids": ["sha256:$(sha256sum layer.tar | cut -d ' ' -f 1)"]}}
	END
	echo "[{\"Config\": \"config.json\", \"RepoTags\": [\"ciao-$name:local\"], \"Layers\": [\"layer.tar\"]}]" >manifest.json
	tar -cf "/out/$name.docker.tar" manifest.json config.json layer.tar
	rm layer.tar
}

begin postgresql postgres 999 /var/lib/postgresql /var/lib/postgresql/data /run/postgresql
for tool in postgres initdb psql pg_isready pgbench; do
	programs "$postgresql/bin/$tool"
	ln -s "$postgresql/bin/$tool" "$root/usr/local/bin/"
done
programs $postgresql/lib/plpgsql.so $postgresql/lib/dict_snowball.so $postgresql/lib/amcheck.so
copy /usr/share/postgresql/15 /usr/share/zoneinfo/UTC
rm -r "$root/usr/share/postgresql/15/man"
finish '"Volumes": {"/var/lib/postgresql/data": {}}, "StopSignal": "SIGINT"'

begin nginx www-data 33 /usr/share/nginx/html /var/lib/nginx /run/nginx
programs /usr/sbin/nginx
mkdir -p "$root/etc/nginx" "$root/var/log/nginx"
cat /build/nginx.conf >"$root/etc/nginx/nginx.conf"
ln -s /dev/stdout "$root/var/log/nginx/access.log"
ln -s /dev/stderr "$root/var/log/nginx/error.log"
finish '"StopSignal": "SIGQUIT"'

begin redis redis 999 /data
programs /usr/bin/redis-server /usr/bin/redis-cli
finish '"Volumes": {"/data": {}}, "WorkingDir": "/data"'

begin java app 1000 /srv/files
$java/bin/javac -d "$root/opt/app" /build/FileServer.java
# All modules take 130 MB; these two take 25.
$java/bin/jlink -J-Djdk.lang.Process.launchMechanism=vfork --add-modules java.base,jdk.httpserver --strip-java-debug-attributes --output /runtime
programs $java/bin/java $java/lib/server/libjvm.so
for library in java jimage net nio zip; do
	programs "$java/lib/lib$library.so"
done
copy /etc/java-17-openjdk/security /etc/java-17-openjdk/net.properties $java/lib/jvm.cfg $java/lib/tzdb.dat
cp -a $java/conf "$root$java/"
cp /runtime/lib/modules "$root$java/lib/"
ln -s $java/bin/java "$root/usr/bin/"
finish
